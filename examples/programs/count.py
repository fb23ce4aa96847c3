"""Counts the trips and sums the cents of each zone in the CSV file on standard input."""

import csv
import json
import sys

totals: dict[str, list[int]] = {}
for row in csv.DictReader(sys.stdin):
    total = totals.setdefault(row["zone"], [0, 0])
    total[0] += 1
    total[1] += int(row["cents"])
print(json.dumps(totals))
