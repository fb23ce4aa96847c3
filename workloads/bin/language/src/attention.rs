//! Attention of tokens to others, whose keys and values are in [`Seen`].

use crate::failure::Failure;
use crate::nearness::Nearby;
use crate::seen::{Seen, View};

/// Heads of a layer. Several heads of queries can share one of keys and values.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Heads {
    pub queries: usize,
    pub keys: usize,
    /// Numbers of one head.
    pub width: usize,
    /// Factor of the product of a query and a key.
    pub scale: f32,
}

/// Which tokens another one sees.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Sight {
    All,
    /// Itself and those before it. The tokens that look are the last ones.
    Before,
}

impl Heads {
    /// Returns heads of `width` numbers in all, with keys and values of their own.
    pub fn of(width: usize, heads: usize) -> Result<Self, Failure> {
        Self::new(heads, heads, width / heads).checked()
    }

    pub fn new(queries: usize, keys: usize, width: usize) -> Self {
        Self { queries, keys, width, scale: 1.0 / (width as f32).sqrt() }
    }

    pub fn checked(self) -> Result<Self, Failure> {
        let Self { queries, keys, width, .. } = self;
        if queries % keys != 0 || width == 0 {
            return Err(Failure::Model(format!(
                "`config.json` has {queries} heads of {width} numbers, and {keys} of keys; this \
                 program needs a multiple of the heads of keys"
            )));
        }
        Ok(self)
    }

    pub fn query_width(&self) -> usize {
        self.queries * self.width
    }

    pub fn key_width(&self) -> usize {
        self.keys * self.width
    }

    /// Returns for each token the sum of the values that it sees, each as much as its key fits the
    /// query, and as it is near. A row of `rows` has `row_width` numbers, and begins with the
    /// queries of a token.
    pub fn attend(
        &self,
        (rows, row_width): (&[f32], usize),
        (seen, sight): (&Seen, Sight),
        nearby: Option<&Nearby>,
    ) -> Vec<f32> {
        // Queries that share a head of keys look together.
        let share = self.queries / self.keys;
        let together = share * self.width;
        let looking = rows.len() / row_width;
        let first = if sight == Sight::All { 0 } else { seen.tokens() - looking };
        let mut found = vec![0.0; looking * self.query_width()];
        for head in 0..self.keys {
            let queries = rows.chunks_exact(row_width).flat_map(|row| {
                row[head * together..][..together].iter().map(|number| number * self.scale)
            });
            let views = (0..looking * share).map(|query| {
                let here = first + query / share;
                View {
                    tokens: if sight == Sight::All { seen.tokens() } else { here + 1 },
                    nearby: nearby.map(|nearby| nearby.line(head * share + query % share, here)),
                }
            });
            let sums = seen.sums(head, &queries.collect::<Vec<_>>(), &views.collect::<Vec<_>>());
            let rows = found.chunks_exact_mut(self.query_width()).zip(sums.chunks_exact(together));
            rows.for_each(|(row, sums)| row[head * together..][..together].copy_from_slice(sums));
        }
        found
    }
}
