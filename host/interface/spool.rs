//! Long bodies of requests. They wait on disk until they are complete, so that clients that send
//! slowly occupy little memory.

use std::io::Write as _;

use axum::extract::Request;
use tempfile::{NamedTempFile, TempPath};

use super::body::{BodyPieces, UploadSource, check_length, content_length};
use super::disk::{of_write, refused};
use super::pools::{RequestMemory, ServicePools};
use super::problem::HttpProblem;
use crate::base::blocking::blocking;
use crate::base::private_file;
use crate::base::shares::Share;
use crate::base::tenant::Tenant;
use crate::storage::Reserve;
use compute_primitives::limits::HELD_BYTES_MAX;

/// Receiver of a body of at most `bytes_max` bytes.
pub struct BodySpool<'a> {
    pub pools: &'a ServicePools,
    pub owner: &'a Tenant,
    pub bytes_max: u64,
}

/// A complete body: in memory if it is short.
pub enum ReceivedBytes {
    Held(Vec<u8>),
    File(SpooledFile),
}

/// The file of a long body, deleted on drop, and its share of the disk quota.
pub struct SpooledFile {
    pub path: TempPath,
    pub share: Share<Tenant>,
}

/// A body that is being written to a file.
struct SpoolWriter {
    file: NamedTempFile,
    bytes: u64,
    share: Share<Tenant>,
    /// Free disk space that must remain.
    reserve: Reserve,
}

impl BodySpool<'_> {
    /// Refuses a body that exceeds the disk quota.
    pub fn check_space(&self, bytes: u64) -> Result<(), HttpProblem> {
        let on_disk = if bytes > HELD_BYTES_MAX { bytes } else { 0 };
        self.pools.check_spool(self.owner, on_disk)
    }

    pub async fn receive(
        self,
        source: &mut UploadSource<'_>,
        memory: &mut RequestMemory,
    ) -> Result<ReceivedBytes, HttpProblem> {
        let held_max = HELD_BYTES_MAX.min(self.bytes_max);
        let held = source.collect_first(held_max, memory).await?;
        if held.len() as u64 > held_max {
            return self.write(source, held, memory).await.map(ReceivedBytes::File);
        }
        Ok(ReceivedBytes::Held(held))
    }

    /// Writes `held` and the rest of the source to a file.
    pub async fn write(
        self,
        source: &mut UploadSource<'_>,
        held: Vec<u8>,
        memory: &mut RequestMemory,
    ) -> Result<SpooledFile, HttpProblem> {
        let Self { pools, owner, bytes_max } = self;
        let directory = pools.directory.clone();
        let share = pools.spool.reserve(owner, 0)?;
        let reserve = pools.reserve.clone();
        let file = blocking(move || private_file::temporary_in(&directory, "body-"))
            .await?
            .map_err(|error| of_disk(&error))?;
        let write = move |writer: &mut SpoolWriter, bytes: &[u8]| {
            writer.bytes += bytes.len() as u64;
            if writer.bytes > bytes_max {
                return Err(HttpProblem::too_large(bytes_max));
            }
            writer.share.grow_to(writer.bytes)?;
            writer.reserve.check(bytes.len() as u64).map_err(|error| refused(&error))?;
            writer.file.write_all(bytes).map_err(|error| of_disk(&error))
        };
        let finish = |SpoolWriter { file, share, .. }: SpoolWriter| {
            Ok(SpooledFile { path: file.into_temp_path(), share })
        };
        let writer = SpoolWriter { file, bytes: 0, share, reserve };
        let received = source.write_to(held, memory, writer, write, finish).await;
        memory.trim();
        received
    }

    /// Returns the whole body of a request, which `memory` counts once it is complete.
    pub async fn collect(
        self,
        request: Request,
        memory: &mut RequestMemory,
    ) -> Result<Vec<u8>, HttpProblem> {
        check_length(request.headers(), self.bytes_max)?;
        self.check_space(content_length(request.headers()).unwrap_or(0))?;
        let mut source = UploadSource::Body(BodyPieces::new(request.into_body()));
        match self.receive(&mut source, memory).await? {
            ReceivedBytes::Held(bytes) => Ok(bytes),
            ReceivedBytes::File(file) => {
                let length = std::fs::metadata(&file.path).map_err(|error| of_disk(&error))?.len();
                memory.hold(usize::try_from(length).unwrap_or(usize::MAX))?;
                let read = blocking(move || std::fs::read(&file.path)).await?;
                read.map_err(|error| of_disk(&error))
            }
        }
    }
}

fn of_disk(error: &std::io::Error) -> HttpProblem {
    of_write("storage_failed", error, error)
}
