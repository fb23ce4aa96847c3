"""SmolLM2-360M-Instruct in Q8_0, over HTTP. Each of the four chats has a prompt of about 100 tokens
and a completion of 100. llama-server has four slots, and the node its default of one job per core.
"""

from collections.abc import Iterator
from functools import partial
from statistics import median

from chat_servers import Server, llama_server, model_file, node_with, report
from measuring import Bench, Row


def rows(bench: Bench) -> Iterator[Row]:
    file = model_file("135M" if bench.is_quick else "360M", "Q8_0")
    node = node_with(bench, file)
    with node.serving() as url:
        ours = Server(url)
        with llama_server(bench, file, node.work / "llama.log", context=4608) as theirs:
            context = report(bench.count(240))
            own, peer = bench.medians(3, *(partial(server.generation, 48, context) for server in (ours, theirs)))
            yield Row("generated token after about 4,000", "ms", own, peer, theirs.name, ratio_max=0.9)
            own, peer = bench.medians(3, *(partial(server.concurrent_chats, 100) for server in (ours, theirs)))
            yield Row("four chats at once", "ms", own, peer, theirs.name, ratio_max=1.1)
        first, second = map(median, zip(*(ours.turns() for _ in range(bench.count(3))), strict=True))
        yield Row("first token of a second turn after 1,000", "ms", second, first, "the first turn", ratio_max=0.1)
