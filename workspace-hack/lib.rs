//! An empty crate: only the features in its manifest matter.
