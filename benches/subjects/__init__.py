"""The subjects of `headline.py`."""
