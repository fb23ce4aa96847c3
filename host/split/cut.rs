//! `CutInputs`: the parts of a job's input files.

use std::fs::File;
use std::io::{self, Write};
use std::ops::Range;
use std::path::PathBuf;
use std::time::SystemTime;

use anyhow::{Context as _, ensure};

use crate::recipe::{Piece, Recipe};
use crate::records::{RecordFile, RecordRule};
use compute_base::digest::Digest;
use compute_base::private_file::open_regular;

/// Most parts of a job. Each has a proof of about 1 KB in memory.
pub const PARTS_MAX: usize = 200_000;

#[derive(Clone)]
pub struct SplitInput {
    /// Name in messages.
    pub name: String,
    pub path: PathBuf,
    /// The name under which the guest sees its parts, unless the job decides that.
    pub guest_name: Option<String>,
    /// `None` if the file is one part.
    pub rule: Option<RecordRule>,
}

/// One slice of a job.
pub struct InputPart {
    /// Index of its file.
    pub input: usize,
    pub recipe: Recipe,
    pub bytes: u64,
    /// The bytes of the file that follow the header in this part.
    pub records: Range<u64>,
    /// Whether the part is all of its file.
    pub is_whole: bool,
}

pub struct CutInputs {
    pub inputs: Vec<SplitInput>,
    /// Most bytes of a part with several records.
    pub part_bytes: u64,
    pub parts: Vec<InputPart>,
    /// The length and the time of each file before it was cut.
    stamps: Vec<(u64, SystemTime)>,
}

impl CutInputs {
    /// Reads each file that has a rule once.
    pub fn of(inputs: Vec<SplitInput>, part_bytes: u64) -> anyhow::Result<Self> {
        let (mut parts, mut stamps) = (Vec::new(), Vec::new());
        for (index, input) in inputs.iter().enumerate() {
            let mut cut = || {
                let file = open_regular(&input.path)?;
                stamps.push(stamp_of(&file)?);
                add_parts(&mut parts, index, &file, input.rule, part_bytes)
            };
            cut().with_context(|| format!("cannot split `{}`", input.name))?;
        }
        Ok(Self { inputs, part_bytes, parts, stamps })
    }

    /// Returns the file of a part.
    pub fn input_of(&self, index: usize) -> &SplitInput {
        &self.inputs[self.parts[index].input]
    }

    /// Returns the name of a part in messages.
    pub fn name_of(&self, index: usize) -> String {
        let InputPart { input, is_whole, .. } = self.parts[index];
        let first = self.parts.partition_point(|part| part.input < input);
        match is_whole {
            true => self.inputs[input].name.clone(),
            false => format!("{}, part {}", self.inputs[input].name, index - first + 1),
        }
    }

    /// Returns the lines of its file that a part has; `None` if it has all, or they are unreadable.
    pub fn lines_of(&self, index: usize) -> Option<String> {
        let part = Some(&self.parts[index]).filter(|part| !part.is_whole)?;
        let file = File::open(&self.inputs[part.input].path).ok()?;
        let text = RecordFile::open(&file, self.inputs[part.input].rule?).ok()?;
        let first = text.line_at(part.records.start).ok()?;
        let last = text.line_at(part.records.end.saturating_sub(1)).ok()?;
        Some(if first < last {
            format!("lines {first} to {last}")
        } else {
            format!("line {first}")
        })
    }

    /// Writes the slice of a part, and returns its digest.
    pub fn write(&self, index: usize, to: &mut impl Write) -> io::Result<Digest> {
        let part = &self.parts[index];
        Ok(part.recipe.write(&File::open(&self.inputs[part.input].path)?, to)?.0)
    }

    /// Fails if a file has changed since it was cut, because parts may then end within a record.
    pub fn check_unchanged(&self) -> anyhow::Result<()> {
        for (SplitInput { name, path, .. }, stamp) in self.inputs.iter().zip(&self.stamps) {
            ensure!(
                File::open(path).and_then(|file| stamp_of(&file)).is_ok_and(|now| now == *stamp),
                "`{name}` changed while it was read; repeat the command when nothing writes to it"
            );
        }
        Ok(())
    }
}

fn stamp_of(file: &File) -> io::Result<(u64, SystemTime)> {
    file.metadata().and_then(|metadata| Ok((metadata.len(), metadata.modified()?)))
}

pub fn recipe_of(header: u64, records: &Range<u64>) -> Recipe {
    let bytes = records.end.saturating_sub(records.start);
    let records = Piece::Range { offset: records.start, bytes };
    Recipe(vec![Piece::Range { offset: 0, bytes: header }, records])
}

fn add_parts(
    parts: &mut Vec<InputPart>,
    input: usize,
    file: &File,
    rule: Option<RecordRule>,
    part_bytes: u64,
) -> anyhow::Result<()> {
    let length = file.metadata()?.len();
    let records = rule.map(|rule| RecordFile::open(file, rule)).transpose()?;
    let header = records.as_ref().map_or(0, RecordFile::header_bytes);
    let mut start = header;
    loop {
        ensure!(
            parts.len() < PARTS_MAX,
            "the job has more than {PARTS_MAX} parts; use larger ones"
        );
        let end = records.as_ref().map(|records| records.end_of_part(start, part_bytes));
        let end = end.transpose()?.flatten();
        let records = start..end.unwrap_or(length);
        let recipe = recipe_of(header, &records);
        let bytes = header + records.end.saturating_sub(start);
        parts.push(InputPart { input, recipe, bytes, records, is_whole: bytes == length });
        match end {
            Some(end) => start = end,
            None => return Ok(()),
        }
    }
}

#[cfg(test)]
mod tests;
