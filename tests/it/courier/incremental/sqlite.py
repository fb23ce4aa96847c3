"""Usage: sqlite.py NODE SEED ROUNDS [SENDER]

A model test of a database that SQLite reads and writes on both sides, while the receiver is killed.
It runs in the current directory. SENDER is the sender's program, such as that of an earlier release.

- At each kill, the inbox has the former files of the database, the sender's, or no database.
- After a delivery, it has the sender's rows, whatever the receiver's programs do afterwards.
- Each row that the receiver has committed stays in an intact database, also after a prune.

Only child processes read the files, because a process loses its locks when it closes a file.
"""

import itertools
import random
import shutil
import sqlite3
import subprocess
import sys
from contextlib import closing
from pathlib import Path

NODE, SEED, ROUNDS = sys.argv[1], int(sys.argv[2]), int(sys.argv[3])
PROGRAMS = {"office": NODE, "laptop": sys.argv[4] if len(sys.argv) > 4 else NODE}
SOURCE, COPY = Path("field/log.db"), Path("in/laptop/field/log.db")
ADD_NOTE = "insert into notes values (?)"
CRASHING_WRITER = f"""import os, sqlite3, sys
database = sqlite3.connect(sys.argv[1], isolation_level=None)
database.execute("{ADD_NOTE}", [sys.argv[2]])
os._exit(0)"""

chance = random.Random(SEED)
notes, open_programs, kills_without_database = set(), [], 0


def run(side, *arguments, before=()):
    command = [*before, PROGRAMS[side], "--data-dir", side, *arguments]
    return subprocess.run(command, capture_output=True, text=True)


def succeed(side, *arguments):
    ran = run(side, *arguments)
    assert ran.returncode == 0, ran
    return ran.stdout


def snapshot(database):
    """Copies a database and its journals to `look`, and returns the bytes of each."""
    shutil.rmtree("look", ignore_errors=True)
    Path("look").mkdir()
    names = [database.name + suffix for suffix in ("", "-wal", "-journal")]
    subprocess.run(["cp", *(database.parent / name for name in names), "look"], capture_output=True)
    return {file.name: file.read_bytes() for file in Path("look").iterdir()}


def rows_of(database, table):
    snapshot(database)
    with closing(sqlite3.connect(f"look/{database.name}")) as copy:
        assert copy.execute("pragma integrity_check").fetchall() == [("ok",)], database
        return {row[0] for row in copy.execute(f"select * from {table}")}


def connect(database, mode="rw"):
    connection = sqlite3.connect(f"file:{database}?mode={mode}", uri=True, isolation_level=None)
    connection.execute("pragma synchronous = off")
    connection.execute("select count(*) from sqlite_master").fetchall()
    return connection


def log(count):
    logger.executemany("insert into log values (?)", [[chance.randbytes(900)] for _ in range(count)])


def change_source(event):
    global logger
    logger.commit()
    if event == "reopen":
        logger.close()
        logger = connect(SOURCE)
    logger.execute(f"pragma journal_mode = {'delete' if event in ('hot journal', 'no journal') else 'wal'}").fetchall()
    log(chance.randint(1, 9))
    if event in ("passive", "truncate"):
        logger.execute(f"pragma wal_checkpoint({event})").fetchall()
    elif event == "hot journal":
        logger.executescript("pragma synchronous = normal; pragma cache_size = 1; begin")
        logger.execute("update log set line = randomblob(900)")


def new_note():
    notes.add(note := f"note {len(notes)}")
    return note


def use_copy(event):
    if event.startswith("prune"):
        succeed("office", "courier", *event.split(), "--older-than", "0s")
    elif event == "crash":
        subprocess.run([sys.executable, "-c", CRASHING_WRITER, COPY, new_note()], check=True)
    elif event != "nothing":
        connection = connect(COPY, "ro" if event == "read only" else "rw")
        if "write" in event:
            connection.execute(ADD_NOTE, [new_note()])
        if "stay" in event:
            open_programs.append((connection, event))
        else:
            connection.close()


def deliver(kill_at):
    """Returns what the receiver has said."""
    global kills_without_database
    said = ""
    for attempt in range(2):
        succeed("laptop", "courier", "send", "field", "--incremental")
        succeed("laptop", "courier", "export", "stick")
        if kill_at and attempt == 0:
            former, (call, count) = snapshot(COPY), kill_at
            strace = ["strace", "-f", "-o", "/dev/null", f"--trace={call}", f"--inject={call}:signal=KILL:when={count}"]
            run("office", "courier", "import", "stick", before=strace)
            found = snapshot(COPY)
            assert COPY.name not in found or found in (former, snapshot(SOURCE)), "two versions are paired"
            kills_without_database += COPY.name not in found
        said += run("office", "courier", "import", "stick").stderr
        # An edit of a pruned database costs a second exchange.
        if run("laptop", "courier", "import", "stick").returncode == 0:
            return said
    sys.exit(f"the folder is not repaired: {said}")


def end_programs():
    while open_programs:
        connection, event = open_programs.pop()
        if "write" in event and connection.execute("pragma journal_mode").fetchone() == ("wal",):
            connection.execute(ADD_NOTE, [new_note()])
        connection.close()


def play(source_event, copy_event, kill_at=None):
    print(source_event, copy_event, kill_at, sep=", ", flush=True)
    has_journal = Path(f"{COPY}-journal").exists()
    use_copy(copy_event)
    change_source(source_event)
    said = deliver(kill_at)
    # With a rollback journal, a connection has no lock between its queries either.
    if "has opened the database" in said:
        assert open_programs, said
        end_programs()
        said += deliver(None)
    if not kill_at and ("write" in copy_event or copy_event == "crash"):
        assert said.count("conflict:") == 1, said
    elif copy_event != "read" and not kill_at and not has_journal:
        assert "conflict:" not in said, said
    end_programs()
    assert snapshot(COPY) == snapshot(SOURCE), "the copy is not the sender's version"
    assert rows_of(COPY, "log") == rows_of(SOURCE, "log")


def check_notes():
    kept = [rows_of(database, "notes") for database in Path("in").glob(".kept/**/log.db")]
    assert notes <= set().union(*kept), "an edit is lost"


for directory in "field", "stick", "office":
    Path(directory).mkdir()
Path("office/config.toml").write_text("[courier]\ninbox = '../in'\n")
for side, peer in itertools.permutations(PROGRAMS):
    key = next(line.split()[1] for line in succeed(peer, "key", "show").splitlines() if line.startswith("key "))
    succeed(side, "courier", "peer", "add", peer, key, "--default")
logger = connect(SOURCE, "rwc")
logger.executescript("create table log(line); create table notes(note)")
log(200)
change_source("insert")
deliver(None)

inode = COPY.stat().st_ino
play("insert", "nothing")
assert COPY.stat().st_ino == inode, "an unchanged database was copied"
for copy_event in "read only", "write", "read and stay", "write and stay", "prune", "read", "crash":
    play("insert", copy_event)


def check_waiting(connection, former_rows):
    succeed("laptop", "courier", "send", "field", "--incremental")
    succeed("laptop", "courier", "export", "stick")
    waiting = run("office", "courier", "import", "stick")
    assert waiting.returncode == 1 and "has opened the database" in waiting.stderr, waiting
    assert {row[0] for row in connection.execute("select * from log")} == former_rows


def deliver_at_once():
    said = deliver(None)
    assert snapshot(COPY) == snapshot(SOURCE), said


# A connection has no lock before its first query, and then looks for the journal by its name. In a
# pool, another connection has a lock meanwhile.
for has_journal, is_pool in itertools.product([True, False], repeat=2):
    print("idle", has_journal, is_pool, flush=True)
    if is_pool:
        use_copy("read and stay")
    former_rows, idle = rows_of(COPY, "log"), sqlite3.connect(f"file:{COPY}?mode=ro", uri=True)
    change_source("truncate")
    if has_journal:
        change_source("insert")
    check_waiting(idle, former_rows)
    # Connections that have made a query hold nothing back, also after they are displaced.
    for _ in range(2):
        deliver_at_once()
        change_source("insert")
    idle.close()
    end_programs()
    play("insert", "nothing")

# With a rollback journal, each query looks for it, also in a database that was replaced or kept.
for copy_event, source_event in itertools.product(["read and stay", "write and stay"], ["hot journal", "insert"]):
    print("replaced", copy_event, source_event, flush=True)
    play("no journal", "nothing")
    use_copy(copy_event)
    former_rows = rows_of(COPY, "log")
    change_source("no journal")
    deliver_at_once()
    change_source(source_event)
    check_waiting(open_programs[0][0], former_rows)
    end_programs()
    deliver_at_once()

# Not each architecture has the calls with a `?`.
CALLS = ["?rename,?renameat", "renameat2", "linkat", "?unlink,unlinkat"]
KILLS = list(itertools.product(CALLS, [1, 2, 3]))
for kill_at in KILLS:
    play("insert", "crash", kill_at)
assert kills_without_database, "no kill has met the merge"
use_copy("prune")
check_notes()

SOURCE_EVENTS = ["insert", "insert", "passive", "truncate", "reopen", "hot journal", "no journal"]
COPY_EVENTS = ["nothing", "read", "write", "read and stay", "write and stay", "crash", "prune", "prune --versions"]
for _ in range(ROUNDS):
    play(chance.choice(SOURCE_EVENTS), chance.choice(COPY_EVENTS), chance.choice([None, chance.choice(KILLS)]))
check_notes()
use_copy("prune --versions")
check_notes()
