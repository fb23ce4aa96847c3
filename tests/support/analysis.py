"""The cells of an ordinary analysis, for the size of a journal."""

SALES = """import numpy as np, pandas as pd, matplotlib.pyplot as plt
r = np.random.default_rng(1); n = 80_000
pd.DataFrame({'day': np.datetime64('2024-01-01') + r.integers(0, 700, n), 'shop': r.integers(0, 300, n),
    'town': r.choice(['Aberdeen', 'Birmingham', 'Cardiff', 'Doncaster'], n), 'sold': r.poisson(20, n),
    'price': r.gamma(9, 3, n).round(2), 'cost': r.gamma(5, 3, n).round(2)}).to_csv('sales.csv')
t = pd.read_csv('sales.csv', parse_dates=['day'])"""

ANALYSIS = """t.dtypes
t.head()
t.info()
t.describe()
t.isna().sum()
t.town.value_counts()
t['gain'] = t.sold * (t.price - t.cost)
t.groupby('town').gain.agg(['sum', 'mean', 'std'])
months = t.set_index('day').gain.resample('MS').sum(); months
months.plot()
t.pivot_table('sold', t.day.dt.weekday, 'town')
t.nlargest(5, 'gain')
t[['sold', 'price', 'cost']].corr()
losses = t[t.gain < 0]; len(losses)
losses.groupby('shop').size().sort_values().tail()
t.price.hist(bins=40)
t.groupby(pd.qcut(t.price, 4)).sold.mean()
np.polyfit(t.price, t.gain, 1)
t.duplicated(['day', 'shop']).sum()
t.gain.quantile([0.1, 0.5, 0.9])
months.to_csv('months.csv')
print(1)""".splitlines()
