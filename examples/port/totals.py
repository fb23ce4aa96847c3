"""Prints the total of each customer, from lines of `customer,cents`."""

import sys
from collections import Counter

totals: Counter[str] = Counter()
for line in sys.stdin:
    customer, cents = line.split(",")
    totals[customer] += int(cents)
for customer, total in sorted(totals.items()):
    print(customer, total)
