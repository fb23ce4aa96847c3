//! Entries of a tar archive, in each format that tar programs write: old, ustar, GNU and pax.
//!
//! The crate `tar` decodes the fields of a header. The rest is here, because the crate truncates
//! the values of pax records at line breaks, and knows one of the four formats of a sparse file.

use tar::Header;

use super::blocks::{BLOCK, Blocks, PaxRecords, damaged, number};
use super::sparse::{self, SparseFile};
use compute_world::world::ArchiveError;

/// An entry as tar programs extract it.
pub struct TarEntry {
    /// The path as the archive has it. It may be hostile.
    pub path: Vec<u8>,
    pub modified_s: u64,
    pub content: TarContent,
}

pub enum TarContent {
    Directory,
    File(SparseFile),
    Link(Vec<u8>),
    /// Another name of the file at this path.
    SameFile(Vec<u8>),
    /// A device or a pipe.
    Special,
}

/// Reads the entries one after another.
pub struct TarReader<'a> {
    blocks: Blocks<'a>,
    /// Records for all entries that follow.
    global: PaxRecords,
}

/// Names that an entry of their own announces, because a header is too short for them.
#[derive(Default)]
struct Announced {
    path: Option<Vec<u8>>,
    target: Option<Vec<u8>>,
    pax: PaxRecords,
}

impl<'a> TarReader<'a> {
    pub fn new(archive: &'a [u8]) -> Self {
        Self { blocks: Blocks { archive, at: 0 }, global: PaxRecords::default() }
    }

    /// Returns the next entry, and `None` at the end. Archives may lack the blocks that mark it.
    pub fn next_entry(&mut self) -> Result<Option<TarEntry>, ArchiveError> {
        let mut announced = Announced::default();
        loop {
            let rest = self.blocks.archive.get(self.blocks.at..).unwrap_or_default();
            let block = &rest[..rest.len().min(BLOCK)];
            if block.iter().all(|byte| *byte == 0) {
                return Ok(None);
            }
            if block.len() < BLOCK {
                return Err(damaged("it ends within a header"));
            }
            let header = Header::from_byte_slice(block);
            check_sum(header)?;
            self.blocks.at += BLOCK;
            let kind = block[156];
            let size = match kind {
                b'L' | b'K' | b'x' | b'X' | b'g' => None,
                // Another name of a file has no content, whatever its header says.
                b'1' => Some(0),
                _ => self.value(&announced.pax, "size").map(number).transpose()?,
            };
            let size = size.map_or_else(|| header.entry_size(), Ok)?;
            match kind {
                b'L' => announced.path = Some(until_zero(self.blocks.content(size)?)),
                b'K' => announced.target = Some(until_zero(self.blocks.content(size)?)),
                b'x' | b'X' => announced.pax = PaxRecords::parse(self.blocks.content(size)?)?,
                b'g' => {
                    let records = PaxRecords::parse(self.blocks.content(size)?)?;
                    self.global.extend(records);
                }
                // The label of the archive.
                b'V' => drop(self.blocks.content(size)?),
                _ => return self.entry(header, kind, size, announced).map(Some),
            }
        }
    }

    fn entry(
        &mut self,
        header: &Header,
        kind: u8,
        size: u64,
        announced: Announced,
    ) -> Result<TarEntry, ArchiveError> {
        let Announced { path, target, pax } = announced;
        let value = |key| self.value(&pax, key).map(<[u8]>::to_vec);
        let sparse_name = value("GNU.sparse.name");
        let path = sparse_name.or_else(|| value("path")).or(path);
        let path = path.unwrap_or_else(|| header.path_bytes().into_owned());
        let target = value("linkpath").or(target);
        let target = target.or_else(|| header.link_name_bytes().map(|target| target.into_owned()));
        let target = || target.ok_or_else(|| damaged("a link has no target"));
        let content = match kind {
            b'0' | b'7' | 0 if path.ends_with(b"/") => {
                self.blocks.content(size)?;
                TarContent::Directory
            }
            b'0' | b'7' | 0 => TarContent::File(sparse::pax_file(&mut self.blocks, &pax, size)?),
            b'S' => TarContent::File(sparse::gnu_file(&mut self.blocks, header, size)?),
            b'1' => TarContent::SameFile(target()?),
            b'2' => {
                self.blocks.content(size)?;
                TarContent::Link(target()?)
            }
            b'3' | b'4' | b'6' => {
                self.blocks.content(size)?;
                TarContent::Special
            }
            b'5' | b'D' => {
                self.blocks.content(size)?;
                TarContent::Directory
            }
            _ => return Err(ArchiveError::Kind(String::from_utf8_lossy(&path).into())),
        };
        Ok(TarEntry { path, modified_s: header.mtime().unwrap_or(0), content })
    }

    /// Returns the last value of a pax record for an entry. An empty value removes a global one.
    fn value<'b>(&'b self, pax: &'b PaxRecords, key: &str) -> Option<&'b [u8]> {
        pax.last(key).or_else(|| self.global.last(key)).filter(|value| !value.is_empty())
    }
}

fn until_zero(name: &[u8]) -> Vec<u8> {
    name.split(|byte| *byte == 0).next().unwrap_or_default().to_vec()
}

/// Compares the sum of the header's bytes. Some old programs added them as signed numbers.
fn check_sum(header: &Header) -> Result<(), ArchiveError> {
    let bytes = header.as_bytes();
    let counted = || bytes[..148].iter().chain([b' '; 8].iter()).chain(&bytes[156..]);
    let unsigned: i64 = counted().map(|byte| i64::from(*byte)).sum();
    let signed: i64 = counted().map(|byte| i64::from(byte.cast_signed())).sum();
    let named = i64::from(header.cksum()?);
    if named == unsigned || named == signed {
        Ok(())
    } else {
        Err(damaged("the checksum of a header is wrong"))
    }
}
