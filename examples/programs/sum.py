"""Adds up the lines that count.py has printed."""

import json
import sys

totals: dict[str, list[int]] = {}
for line in sys.stdin:
    for zone, (trips, cents) in json.loads(line).items():
        total = totals.setdefault(zone, [0, 0])
        total[0] += trips
        total[1] += cents
print(json.dumps(totals, sort_keys=True))
