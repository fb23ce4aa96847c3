"""Usage: sqlite.py NODE SEED ROUNDS [SENDER]

A model test of a database that SQLite reads and writes on both sides, while the receiver is killed.
It runs in the current directory. SENDER is the sender's program, such as that of an earlier release.

- At each kill, the inbox has the former files of the database, the sender's, or no database.
- After a delivery, it has the sender's rows, whatever the receiver's programs do afterwards.
- While a program has the database open, the inbox keeps its version.
- Each row that the receiver has committed stays in an intact database, also after a prune.

Only child processes read the files, because a process loses its locks when it closes a file.
"""

import itertools
import os
import random
import shutil
import sqlite3
import subprocess
import sys
import time
from contextlib import closing
from functools import partial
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


def killer(call, count):
    return ["strace", "-f", "-o", "/dev/null", f"--trace={call}", f"--inject={call}:signal=KILL:when={count}"]


def deliver(kill_at):
    """Returns what the receiver has said."""
    global kills_without_database
    said = ""
    for attempt in range(2):
        succeed("laptop", "courier", "send", "field", "--incremental")
        succeed("laptop", "courier", "export", "stick")
        if kill_at and attempt == 0:
            former = snapshot(COPY)
            run("office", "courier", "import", "stick", before=killer(*kill_at))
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
        if "write" in event:
            connection.execute(ADD_NOTE, [new_note()])
        connection.close()


def play(source_event, copy_event, kill_at=None):
    print(source_event, copy_event, kill_at, sep=", ", flush=True)
    has_journal = Path(f"{COPY}-journal").exists()
    use_copy(copy_event)
    change_source(source_event)
    said = deliver(kill_at)
    assert ("has opened the database" in said) == bool(open_programs), said
    if open_programs:
        end_programs()
        said += deliver(None)
    if not kill_at and ("write" in copy_event or copy_event == "crash"):
        assert said.count("conflict:") == 1, said
    elif copy_event not in ("read", "read and stay") and not kill_at and not has_journal:
        assert "conflict:" not in said, said
    end_programs()
    assert snapshot(COPY) == snapshot(SOURCE), "the copy is not the sender's version"
    assert rows_of(COPY, "log") == rows_of(SOURCE, "log")


def check_notes():
    kept = [rows_of(database, "notes") for database in Path("in").glob(".kept/**/log.db") if database.is_file()]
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


def export_change(event):
    change_source(event)
    succeed("laptop", "courier", "send", "field", "--incremental")
    succeed("laptop", "courier", "export", "stick")


def check_waiting(imported, former):
    assert imported.returncode == 1 and "has opened the database" in imported.stderr, imported
    assert snapshot(COPY) == former


def check_delivery():
    said = deliver(None)
    assert snapshot(COPY) == snapshot(SOURCE), said


# A connection has no lock before its first query, nor between queries with a rollback journal. In a
# pool, another connection has a lock meanwhile.
for first, second, is_pool in itertools.product(["truncate", "no journal"], ["insert", "no journal"], [True, False]):
    print("idle", first, second, is_pool, flush=True)
    play(first, "nothing")
    if is_pool:
        use_copy("read and stay")
    with closing(sqlite3.connect(COPY)):
        former = snapshot(COPY)
        for day in range(2):
            Path("field/other").write_text(text := f"{first} {second} {is_pool} {day}")
            export_change(second)
            check_waiting(run("office", "courier", "import", "stick"), former)
            assert COPY.with_name("other").read_text() == text, "the database holds another file back"
    end_programs()
    check_delivery()


def import_slowly(has_begun):
    """Starts an import that pauses before each exchange, and returns once `has_begun` is true."""
    strace = ["strace", "-f", "-o", "/dev/null", "--trace=renameat2", "--inject=renameat2:delay_enter=500ms"]
    command = [*strace, NODE, "--data-dir", "office", "courier", "import", "stick"]
    importing = subprocess.Popen(command, stderr=subprocess.PIPE, text=True)
    while not has_begun():
        assert importing.poll() is None, importing.stderr.read()
        time.sleep(0.005)
    return importing


def has_kept(name, is_directory):
    """Returns whether `.kept` has the placeholder that is about to take this name."""
    return any(name in (directories if is_directory else files) for _, directories, files in os.walk("in/.kept"))


def kept_contents():
    return {file.read_bytes() for file in Path("in/.kept").rglob("*") if file.is_file()}


def export_whole(sent, version):
    with closing(sqlite3.connect("whole/sent.db", isolation_level=None)) as database:
        database.execute(f"pragma user_version = {version}")
    succeed("laptop", "courier", "send", "--files", *sent)
    succeed("laptop", "courier", "export", "stick")


print("opened just before the exchange", flush=True)
play("truncate", "nothing")
export_change("passive")
former = snapshot(COPY)
importing = import_slowly(lambda: has_kept(COPY.name, True))
with closing(sqlite3.connect(COPY, isolation_level=None)) as late:
    said = importing.communicate()[1]
    check_waiting(subprocess.CompletedProcess([], importing.returncode, stderr=said), former)
    late.execute(ADD_NOTE, [new_note()])
check_delivery()

print("opened during the exchange", flush=True)
export_change("passive")
importing = import_slowly(lambda: not COPY.is_file())
creator = subprocess.run([sys.executable, "-c", CRASHING_WRITER, COPY, "none"], capture_output=True, text=True)
assert "unable to open" in creator.stderr, creator
assert importing.wait() == 0 and snapshot(COPY) == snapshot(SOURCE)

print("sent whole, and opened just before the exchange", flush=True)
Path("whole").mkdir()
for sent, copy in (["whole"], "whole/sent.db"), (["whole/sent.db"], "sent.db"):
    name, copy = Path(sent[0]).name, Path("in/laptop", copy)
    export_whole(sent, 1)
    succeed("office", "courier", "import", "stick")
    former = copy.read_bytes()
    export_whole(sent, 2)
    importing = import_slowly(partial(has_kept, name, name == copy.name))
    with closing(sqlite3.connect(copy)):
        assert "has opened the database" in importing.communicate()[1]
    assert copy.read_bytes() == former
    succeed("office", "courier", "import", "stick")
    assert copy.read_bytes() == Path("whole/sent.db").read_bytes()

print("sent whole, while the receiver moves a file to its name", flush=True)
for version, (sent, copy) in enumerate([(["whole"], "whole/sent.db"), (["whole/sent.db"], "sent.db")], start=3):
    place, copy = Path("in/laptop", Path(sent[0]).name), Path("in/laptop", copy)
    former, is_in_place = copy.read_bytes(), place.is_dir if place.is_dir() else place.is_file
    Path("mine").write_text(mine := f"mine {version}")
    export_whole(sent, version)
    importing = import_slowly(lambda is_in_place=is_in_place: not is_in_place())
    subprocess.run(["mv", "mine", place], check=True)
    importing.wait()
    succeed("office", "courier", "import", "stick")
    assert copy.read_bytes() == Path("whole/sent.db").read_bytes()
    assert {former, mine.encode()} <= kept_contents()

print("sent whole, and killed at each move", flush=True)
copy, kills_with_placeholder = Path("in/laptop/whole/sent.db"), 0
for count in range(1, 5):
    former = copy.read_bytes()
    export_whole(["whole"], 10 + count)
    run("office", "courier", "import", "stick", before=killer("renameat2", count))
    kills_with_placeholder += copy.parent.is_file()
    succeed("office", "courier", "import", "stick")
    assert copy.read_bytes() == Path("whole/sent.db").read_bytes() and former in kept_contents()
assert kills_with_placeholder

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
