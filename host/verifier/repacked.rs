//! Recognises a pack, a page or a proof that was archived again or damaged. As a slice, it would
//! get `agree` whatever its output is. The search runs in a confined process, and confirms nothing.

use std::cell::Cell;
use std::io::{self, BufRead, BufReader, Read, Write as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::path::Path;

use anyhow::Context as _;
use flate2::bufread::DeflateDecoder;
use lzma_rust2::{Lzma2Reader, LzmaReader, XzReader};
use memchr::memmem;
use ruzstd::decoding::StreamingDecoder;

use crate::files::has_extension;
use crate::sniff::{HEAD_BYTES, PROOF_MAGICS, is_json_proof, names_manifest};
use compute_base::private_file::open_regular;
use compute_base::text;
use compute_layout::pack::ZipHeader;
use compute_layout::paths::normal_name;
use compute_sandbox::THIS_PROGRAM;
use compute_sandbox::mapped::{receive_file, send_file};
use compute_sandbox::worker::{self, Bounds, IDLE_MAX, ProcessPurpose};

/// Bytes that may precede a ZIP file, or the files of a page.
const PREFIX_BYTES_MAX: u64 = 4 << 20;

/// Most nested formats: a pack in a tar.gz in a ZIP file has four.
const DEPTH_MAX: u32 = 6;

/// A search reads at most this multiple of the file's size, plus the spare bytes, on all levels
/// together. That ends a decompression bomb.
const EXPANSION_MAX: u64 = 32;
const SPARE_BYTES: u64 = 256 << 20;

/// Most memory of an LZMA decoder: twice the dictionary of `xz -9`.
const DICTIONARY_BYTES_MAX: u32 = 128 << 20;

/// Hidden subcommand of the process that searches.
pub const SEARCH_COMMAND: &str = "search-for-proof";

/// The memory has room for a decoder on each level.
const BOUNDS: Bounds = Bounds { cpu_seconds: 3_600, memory_bytes: 2 << 30 };

/// Returns whether the file has a proof or the remains of a pack, in any common archive format.
pub fn contains_proof(path: &Path) -> anyhow::Result<bool> {
    let Ok(file) = open_regular(path) else { return Ok(false) };
    // `a.proof.tar.br`, and a second download: `a.proof (1).zip`.
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    if [".proof.tar", ".proof.zip", ".proof ("].iter().any(|mark| name.contains(mark)) {
        return Ok(true);
    }
    let child = worker::start_with_socket(THIS_PROGRAM.as_ref(), &[SEARCH_COMMAND])?;
    let (found, exit) = worker::supervise(child, IDLE_MAX, |input, mut output| {
        send_file(&OwnedFd::from(input).into(), Some(file.as_fd()))?;
        let mut answer = [0];
        output.read_exact(&mut answer).map(|()| answer != [0])
    })?;
    found.with_context(|| {
        format!(
            "cannot tell whether `{}` has a proof ({}); if it is a slice, use `node compare`",
            path.display(),
            exit.status
        )
    })
}

/// Searches the file that arrives on standard input. The process is unusable afterwards.
pub fn serve_search() -> io::Result<()> {
    worker::enter()?;
    let socket = io::stdin().as_fd().try_clone_to_owned()?.into();
    let mut file = receive_file(&socket)?.ok_or(io::ErrorKind::InvalidInput)?;
    let bytes = file.metadata()?.len();
    // Like a compiler, the search only reads, computes and writes.
    worker::confine(BOUNDS, ProcessPurpose::Compile)?;
    let bytes_left = Cell::new(bytes.saturating_mul(EXPANSION_MAX).saturating_add(SPARE_BYTES));
    let is_found = ProofSearch { bytes_left: &bytes_left, depth: 0 }.in_file(&mut file);
    io::stdout().write_all(&[is_found.into()])?;
    io::stdout().flush()?;
    // A confined process cannot close its files.
    std::process::exit(0)
}

#[derive(Clone, Copy)]
struct ProofSearch<'a> {
    bytes_left: &'a Cell<u64>,
    depth: u32,
}

impl ProofSearch<'_> {
    fn in_file(self, file: &mut dyn Read) -> bool {
        // An empty entry takes time too.
        self.spend(HEAD_BYTES);
        let mut file = BudgetedReader { file, search: self };
        let mut head = Vec::new();
        let head_bytes = if self.depth == 0 { PREFIX_BYTES_MAX } else { HEAD_BYTES };
        // The bytes before an error still count.
        let is_damaged = (&mut file).take(head_bytes).read_to_end(&mut head).is_err();
        if is_evidence(&head) {
            return true;
        }
        if self.depth == DEPTH_MAX {
            return false;
        }
        let rest = file.take(if is_damaged { 0 } else { u64::MAX });
        let inner = Self { depth: self.depth + 1, ..self };
        let found = inner.in_archive(&head, &mut BufReader::new(head.as_slice().chain(rest)));
        found.unwrap_or_else(|_| lists_pack(&head))
    }

    fn in_archive(self, head: &[u8], file: &mut dyn BufRead) -> io::Result<bool> {
        Ok(match head {
            [0x1f, 0x8b, ..] => self.in_file(&mut compute_jobs::gzip::GzipReader::new(file)),
            [b'B', b'Z', b'h', ..] => self.in_file(&mut bzip2_rs::DecoderReader::new(file)),
            [0xfd, b'7', b'z', b'X', b'Z', ..] => {
                self.in_file(&mut XzReader::new_mem_limit(file, true, DICTIONARY_BYTES_MAX >> 10))
            }
            [0x28, 0xb5, 0x2f, 0xfd, ..] => {
                self.in_file(&mut StreamingDecoder::new(file).map_err(io::Error::other)?)
            }
            [0x5d, 0, 0, ..] => self.in_file(&mut lzma_after(13, file)?),
            [b'L', b'Z', b'I', b'P', ..] => self.in_file(&mut lzma_after(6, file)?),
            [b'7', b'z', 0xbc, 0xaf, ..] => self.in_7z(file)?,
            // RAR and cpio do not compress names, and LZ4 keeps the first use of a word.
            [b'R', b'a', b'r', b'!', ..]
            | [b'0', b'7', b'0', b'7', b'0', ..]
            | [0x04, 0x22, 0x4d, 0x18, ..] => lists_pack(head),
            _ if head.get(257..262) == Some(b"ustar") => self.in_tar(file)?,
            // A disk image, or a tar archive that has lost its alignment.
            _ if has(head, "\0\0\0\0SLCPROOF") && has(head, ".proof") => true,
            _ => has(head, ZipHeader::LOCAL_SIGNATURE) && self.in_zip(file)?,
        })
    }

    fn in_tar(self, file: &mut dyn BufRead) -> io::Result<bool> {
        // Without `raw`, the library reads a long name of any size into memory.
        for entry in tar::Archive::new(file).entries()?.raw(true) {
            let mut entry = entry?;
            if is_pack_entry(&entry.path_bytes()) || self.in_file(&mut entry) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Uses the local headers, because the central directory may be cut off.
    fn in_zip(self, file: &mut dyn BufRead) -> io::Result<bool> {
        while skip_past(file, ZipHeader::LOCAL_SIGNATURE)? {
            let header = ZipHeader::read_local(file)?;
            let has_proof = match header.is_deflated() {
                true => self.in_file(&mut DeflateDecoder::new(&mut *file)),
                false => self.in_file(&mut file.take(header.stored_bytes)),
            };
            if has_proof || is_pack_entry(&header.name) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// By default, all files are in one stream that follows the header.
    fn in_7z(self, file: &mut dyn BufRead) -> io::Result<bool> {
        file.read_exact(&mut [0; 32])?;
        let file: &mut dyn Read = match file.fill_buf()? {
            [0, ..] => &mut lzma_after(0, file)?,
            _ => &mut Lzma2Reader::new(file, DICTIONARY_BYTES_MAX, None),
        };
        let mut files = BufReader::new(BudgetedReader { file, search: self });
        let mut head = files.fill_buf()?;
        Ok(self.in_file(&mut head) || skip_past(&mut files, PROOF_MAGICS[0].as_bytes())?)
    }

    fn spend(self, bytes: u64) {
        self.bytes_left.set(self.bytes_left.get().saturating_sub(bytes));
    }
}

/// A file that ends where the budget of its search does.
struct BudgetedReader<'a> {
    file: &'a mut dyn Read,
    search: ProofSearch<'a>,
}

impl Read for BudgetedReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let bytes = self.file.take(self.search.bytes_left.get()).read(buffer)?;
        self.search.spend(bytes as u64);
        Ok(bytes)
    }
}

/// Decodes the LZMA stream behind a header, with the default parameters of all tools.
fn lzma_after(header_bytes: u64, file: &mut dyn BufRead) -> io::Result<impl Read> {
    io::copy(&mut file.take(header_bytes), &mut io::sink())?;
    LzmaReader::new(file, u64::MAX, 3, 0, 2, DICTIONARY_BYTES_MAX, None)
}

/// Recognises a proof, a manifest, a response or a page, but no text that only mentions them.
fn is_evidence(head: &[u8]) -> bool {
    /// A byte order mark, blank lines, or a line that a shell has added.
    const STRAY_BYTES_MAX: usize = 64;
    let first = |bytes: usize| &head[..head.len().min(bytes)];
    let text = text::decoded_lossy(first(HEAD_BYTES as usize));
    // ASCII in UTF-16 without a byte order mark has a zero byte beside each letter.
    let start = text.replace('\0', "");
    let start = start.trim_start();

    let has_magic = PROOF_MAGICS.iter().any(|magic| has(first(STRAY_BYTES_MAX), magic));
    let is_json = is_json_proof(start) && start.contains("\"signature\"");
    let is_manifest = start.starts_with('{')
        && ["\"version\"", "\"proof\"", "\"result/"].iter().all(|word| start.contains(word));
    let is_response = start.starts_with("HTTP/") && start.contains("\nslice-proof:");
    let is_page = start.contains(" – Check a proof</title>")
        || has(head, "\"></script><script type=\"text/plain\" data-name=\"");
    is_response || is_json || is_manifest || if text.contains('\0') { has_magic } else { is_page }
}

/// Recognises an entry whose content is encrypted, damaged or cut off.
fn is_pack_entry(name: &[u8]) -> bool {
    let name = normal_name(&String::from_utf8_lossy(name));
    let path = Path::new(&name);
    path.ends_with("job/program.wasm")
        || name.ends_with(".proof.zip")
        || has_extension(path, "proof") && path.iter().any(|directory| directory == "result")
}

/// Looks for the names of a pack in an archive that cannot be parsed here.
fn lists_pack(head: &[u8]) -> bool {
    names_manifest(head) && has(head, "result")
}

fn has(bytes: &[u8], mark: impl AsRef<[u8]>) -> bool {
    memmem::find(bytes, mark.as_ref()).is_some()
}

/// Consumes `file` up to the end of the next `mark`, whose first byte must be unique in it.
fn skip_past(file: &mut dyn BufRead, mark: &[u8]) -> io::Result<bool> {
    'search: loop {
        let buffer = file.fill_buf()?;
        if buffer.is_empty() {
            return Ok(false);
        }
        // A mark may continue in the next buffer.
        let start = memmem::find(buffer, mark).unwrap_or(buffer.len().saturating_sub(mark.len()));
        file.consume(start);
        file.skip_until(mark[0])?;
        for byte in &mark[1..] {
            if file.fill_buf()?.first() != Some(byte) {
                continue 'search;
            }
            file.consume(1);
        }
        return Ok(true);
    }
}
