//! `WriteBatch`: changes of records, as the log has them. Each is the lengths of its key and its
//! value, as little-endian `u32`, and then both.

/// The length of the value in a removal.
const REMOVED: u32 = u32::MAX;

/// The bytes of a change besides its key and its value.
pub const LENGTHS_BYTES: usize = 8;

/// Later changes of a key replace earlier ones. A key has at most 196 bytes, and begins with a
/// letter.
#[derive(Default)]
pub struct WriteBatch(pub(super) Vec<u8>);

impl WriteBatch {
    pub fn insert(&mut self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) {
        let value = value.as_ref();
        self.begin(key.as_ref(), value.len() as u32);
        self.0.extend_from_slice(value);
    }

    pub fn remove(&mut self, key: impl AsRef<[u8]>) {
        self.begin(key.as_ref(), REMOVED);
    }

    fn begin(&mut self, key: &[u8], value_bytes: u32) {
        self.0.extend_from_slice(&(key.len() as u32).to_le_bytes());
        self.0.extend_from_slice(&value_bytes.to_le_bytes());
        self.0.extend_from_slice(key);
    }

    /// Returns each key with its new value.
    pub(super) fn changes(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        let mut rest = &self.0[..];
        std::iter::from_fn(move || {
            let mut length = || Some(u32::from_le_bytes(*rest.split_off(..4)?.as_array()?));
            let (key_bytes, value_bytes) = (length()?, length()?);
            let key = rest.split_off(..key_bytes as usize)?;
            match value_bytes {
                REMOVED => Some((key, None)),
                bytes => Some((key, Some(rest.split_off(..bytes as usize)?))),
            }
        })
    }
}
