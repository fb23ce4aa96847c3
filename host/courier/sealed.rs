//! Sealed bundles: the sender encrypts a file for one node, and no carrier can read it. Integers
//! are little-endian:
//!
//! | field     | type     |                                                                  |
//! |-----------|----------|------------------------------------------------------------------|
//! | magic     | 8 bytes  | `COURSEAL`                                                       |
//! | version   | u16      | 1                                                                |
//! | recipient | 32 bytes | public key of the node that can open the bundle                  |
//! | key       | 32 bytes | HPKE's encapsulated key, new for each bundle                     |
//! | pieces    |          | 64 KiB of the content and a tag of 16 bytes; the last is shorter |
//!
//! The content is the file's name, after its length as a u8, and then the file. A length of 0 means
//! no name.
//!
//! HPKE is RFC 9180 in base mode, with X25519, HKDF-SHA256 and ChaCha20-Poly1305. The recipient's
//! key is its ed25519 key converted to X25519, as `age` uses SSH keys. `info` is the purpose
//! `compute-host courier sealed v1` and the fields before the encapsulated key. The additional data
//! of a piece is `more`, and empty for the last piece.

use std::io::{self, Cursor, Read};

use bytes::Bytes;
use ed25519_dalek::{SigningKey, VerifyingKey};
use futures_util::stream;
use hpke::aead::{AeadCtxR, AeadCtxS, ChaCha20Poly1305};
use hpke::kdf::HkdfSha256;
use hpke::kem::X25519HkdfSha256;
use hpke::{Deserializable as _, Kem, OpModeR, OpModeS, Serializable as _};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio_util::io::StreamReader;

use super::wire::BundleName;
use crate::key::{NodeKey, PublicKey};

const MAGIC: &[u8; 8] = b"COURSEAL";
const VERSION: u16 = 1;
const CONTEXT: &[u8] = b"compute-host courier sealed v1";

/// Bytes before the encapsulated key.
const PREFIX_BYTES: usize = 8 + 2 + PublicKey::BYTES;
const ENCAPSULATED_BYTES: usize = 32;

/// Content of a piece, and the piece with its tag.
const PIECE_BYTES: usize = 64 << 10;
const SEALED_PIECE_BYTES: usize = PIECE_BYTES + 16;

/// Name that a sealed bundle has for its carriers.
pub(crate) const SEALED_NAME: &str = "sealed";

/// Additional data of each piece but the last. So no bundle can end too early.
const MORE: &[u8] = b"more";

type Sealer = AeadCtxS<ChaCha20Poly1305, HkdfSha256, X25519HkdfSha256>;
type Opener = AeadCtxR<ChaCha20Poly1305, HkdfSha256, X25519HkdfSha256>;

/// Reason why a sealed bundle cannot be opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SealError {
    #[error("it is sealed in version {0}, and this program reads version {VERSION}; update it")]
    Version(u16),
    #[error(
        "its sealed content is damaged or incomplete, and was so when it arrived; ask its sender \
        to send it again"
    )]
    Damaged,
    #[error("the key {0} cannot be used to seal a bundle")]
    Key(PublicKey),
}

/// Encrypts a file for the node with the key `to`, while it is read. The bundle differs each time.
pub fn seal<R: AsyncRead + Send + Unpin>(
    file: R,
    name: Option<&BundleName>,
    to: &PublicKey,
) -> Result<impl AsyncRead + Send + Unpin + use<R>, SealError> {
    let point = VerifyingKey::from_bytes(to.as_bytes()).map_err(|_| SealError::Key(*to))?;
    let recipient =
        <X25519HkdfSha256 as Kem>::PublicKey::from_bytes(point.to_montgomery().as_bytes());
    let prefix = [&MAGIC[..], &VERSION.to_le_bytes(), to.as_bytes()].concat();
    let (encapsulated, sealer): (_, Sealer) = recipient
        .and_then(|recipient| hpke::setup_sender(&OpModeS::Base, &recipient, &info(&prefix)))
        .map_err(|_| SealError::Key(*to))?;
    let name = name.map_or("", BundleName::as_str).as_bytes();
    let name_len = u8::try_from(name.len()).expect("the name of a file has at most 255 bytes");
    let content = AsyncReadExt::chain(Cursor::new([&[name_len], name].concat()), file);
    let pieces = stream::try_unfold(Some((content, sealer)), async |rest| {
        let Some((mut content, mut sealer)) = rest else { return Ok(None) };
        let mut piece = Vec::with_capacity(PIECE_BYTES);
        (&mut content).take(PIECE_BYTES as u64).read_to_end(&mut piece).await?;
        let is_last = piece.len() < PIECE_BYTES;
        let sealed =
            sealer.seal(&piece, if is_last { b"" } else { MORE }).map_err(io::Error::other)?;
        Ok::<_, io::Error>(Some((Bytes::from(sealed), (!is_last).then_some((content, sealer)))))
    });
    let header = Cursor::new([&prefix[..], &encapsulated.to_bytes()].concat());
    Ok(AsyncReadExt::chain(header, StreamReader::new(Box::pin(pieces))))
}

fn info(prefix: &[u8]) -> Vec<u8> {
    [CONTEXT, prefix].concat()
}

/// The first fields of a sealed bundle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SealedHeader {
    recipient: PublicKey,
    bytes: [u8; Self::BYTES],
}

impl SealedHeader {
    pub const BYTES: usize = PREFIX_BYTES + ENCAPSULATED_BYTES;

    /// Reads the first [`SealedHeader::BYTES`] of a bundle. Returns `None` if it is not sealed.
    pub fn read(bytes: &[u8]) -> Result<Option<Self>, SealError> {
        let Some(rest) = bytes.strip_prefix(MAGIC) else { return Ok(None) };
        let (version, rest) = rest.split_first_chunk().ok_or(SealError::Damaged)?;
        match u16::from_le_bytes(*version) {
            VERSION => {}
            other => return Err(SealError::Version(other)),
        }
        let recipient = rest.first_chunk().and_then(PublicKey::from_bytes);
        let bytes = bytes.try_into().ok();
        let header = recipient.zip(bytes).map(|(recipient, bytes)| Self { recipient, bytes });
        header.map(Some).ok_or(SealError::Damaged)
    }

    /// Returns the key of the node that can open the bundle.
    pub(crate) const fn recipient(&self) -> &PublicKey {
        &self.recipient
    }

    /// Decrypts the `rest` of the bundle while it is read. `key` must be the recipient's.
    pub fn open<R: Read>(&self, key: &NodeKey, rest: R) -> io::Result<OpenedBundle<R>> {
        let (prefix, encapsulated) = self.bytes.split_at(PREFIX_BYTES);
        let scalar = SigningKey::from_bytes(key.secret()).to_scalar_bytes();
        let secret = <X25519HkdfSha256 as Kem>::PrivateKey::from_bytes(&scalar);
        let encapsulated = <X25519HkdfSha256 as Kem>::EncappedKey::from_bytes(encapsulated);
        let opener = secret.and_then(|secret| {
            hpke::setup_receiver(&OpModeR::Base, &secret, &encapsulated?, &info(prefix))
        });
        let opener = opener.map_err(|_| io::Error::other(SealError::Damaged))?;
        let piece = Cursor::default();
        let mut opened = OpenedBundle { rest, opener, piece, is_last: false, name: None };
        opened.read_name()?;
        Ok(opened)
    }
}

/// The file in a sealed bundle. Each piece is checked before any of it is read.
pub struct OpenedBundle<R> {
    rest: R,
    opener: Opener,
    piece: Cursor<Vec<u8>>,
    is_last: bool,
    name: Option<BundleName>,
}

impl<R: Read> OpenedBundle<R> {
    pub const fn name(&self) -> Option<&BundleName> {
        self.name.as_ref()
    }

    fn read_name(&mut self) -> io::Result<()> {
        let mut name_len = [0];
        self.read_exact(&mut name_len)?;
        let mut name = vec![0; name_len[0].into()];
        self.read_exact(&mut name)?;
        if !name.is_empty() {
            let name = String::from_utf8(name).ok().and_then(|name| name.parse().ok());
            self.name = Some(name.ok_or_else(|| io::Error::other(SealError::Damaged))?);
        }
        Ok(())
    }

    fn next_piece(&mut self) -> io::Result<()> {
        let mut sealed = Vec::with_capacity(SEALED_PIECE_BYTES);
        self.rest.by_ref().take(SEALED_PIECE_BYTES as u64).read_to_end(&mut sealed)?;
        self.is_last = sealed.len() < SEALED_PIECE_BYTES;
        let Ok(piece) = self.opener.open(&sealed, if self.is_last { b"" } else { MORE }) else {
            // If the file was damaged on this node, its reader says so at the end.
            io::copy(&mut self.rest, &mut io::sink())?;
            return Err(io::Error::other(SealError::Damaged));
        };
        self.piece = Cursor::new(piece);
        Ok(())
    }
}

impl<R: Read> Read for OpenedBundle<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            match Read::read(&mut self.piece, buffer)? {
                0 if !self.is_last && !buffer.is_empty() => self.next_piece()?,
                count => return Ok(count),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The vector was sealed by another implementation of HPKE, for a known key.
    #[test]
    fn a_sealed_bundle_of_version_1_opens() {
        let sealed = include_bytes!("../../tests/vectors/sealed-v1.bundle");
        let (start, rest) = sealed.split_at(SealedHeader::BYTES);
        let (header, key) =
            (SealedHeader::read(start).unwrap().unwrap(), NodeKey::from_secret([2; 32]));
        assert_eq!(*header.recipient(), key.public());
        let mut opened = header.open(&key, rest).unwrap();
        assert_eq!(opened.name().map(BundleName::as_str), Some("plan \u{e9}.txt"));
        let mut file = String::new();
        opened.read_to_string(&mut file).unwrap();
        assert_eq!(file, "the plan of the house\n");
        assert!(header.open(&NodeKey::from_secret([3; 32]), rest).is_err());
    }
}
