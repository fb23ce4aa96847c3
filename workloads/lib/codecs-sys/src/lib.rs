//! C codecs.
