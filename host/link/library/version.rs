//! `LinkerVersion`: the rules of linking, together with the built-in drivers.

/// Proofs name linked modules, so each version stays as it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LinkerVersion {
    One,
    /// A driver can replace a function of the host, and ask for constructors that the library does
    /// not export. With a driver that does neither, the module is that of version 1.
    Two,
}

impl LinkerVersion {
    /// The version of new modules.
    pub const LATEST: Self = Self::Two;
    /// All versions, the latest first.
    pub const ALL: [Self; 2] = [Self::Two, Self::One];
}
