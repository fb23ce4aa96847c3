"""Prints the most frequent words of standard input. The argument is their number."""

import sys
from collections import Counter


class Run:
    def run(self) -> None:
        for word, count in Counter(sys.stdin.read().split()).most_common()[: int(sys.argv[1])]:
            print(count, word, flush=True)
