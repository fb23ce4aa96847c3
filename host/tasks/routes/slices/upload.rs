//! Body of a request to run: the slice itself, or a form with arguments and assets before the
//! slice. A [`SliceSink`] receives the slice.

use std::fs::File;

use axum::extract::Request;
use compute_base::digest::Digest;
use compute_interface::body::{
    BodyPieces, FormReader, UploadSource, check_length, content_length, is_form,
};
use compute_interface::pools::RequestMemory;
use compute_interface::problem::HttpProblem;
use compute_interface::spool::{BodySpool, ReceivedBytes, SpooledFile};
use compute_jobs::job::{ARGS_BYTES_MAX, ASSETS_BYTES_MAX, ASSETS_MAX, Asset, Slice, Tenant};
use compute_sandbox::digest::HashThreads;
use compute_sandbox::mapped::map_private;

use crate::queue::{TaskKind, TaskUpload};
use crate::service::SliceService;

/// Limit on the parts of a form: without it, a form could have a part for every few bytes.
const PARTS_MAX: usize = 1_024;

/// Longest part `asset_digest`, with room for white space.
const DIGEST_BYTES_MAX: u64 = 128;

/// Destination of the bytes of a slice.
pub trait SliceSink: Send {
    /// The slice at its destination.
    type Stored: Send;

    /// Refuses a slice that is too long for the destination, before any byte is sent. Space is
    /// reserved as the bytes arrive.
    fn check_space(&self, bytes: u64) -> Result<(), HttpProblem>;

    fn store(
        self,
        source: &mut UploadSource<'_>,
        memory: &mut RequestMemory,
    ) -> impl Future<Output = Result<Self::Stored, HttpProblem>> + Send;
}

/// Content of a request body.
pub struct Upload<S> {
    pub slice: S,
    pub args: Vec<Vec<u8>>,
    pub assets: Vec<FormAsset>,
    /// The memory that the content holds, reserved until this is dropped.
    pub memory: RequestMemory,
}

/// An asset of a form.
pub struct FormAsset {
    pub content: Asset,
    pub file_name: Option<String>,
}

pub async fn receive<S: SliceSink>(
    service: &SliceService,
    tenant: &Tenant,
    mut memory: RequestMemory,
    request: Request,
    sink: S,
) -> Result<Upload<S::Stored>, HttpProblem> {
    if is_form(request.headers()) {
        let (parts, body) = request.into_parts();
        let form = FormReader::new(&parts.headers, body)?;
        return receive_form(service, tenant, memory, form, sink).await;
    }
    check_length(request.headers(), service.upload_bytes_max)?;
    if let Some(length) = content_length(request.headers()) {
        sink.check_space(length)?;
    }
    let mut source = UploadSource::Body(BodyPieces::new(request.into_body()));
    let slice = sink.store(&mut source, &mut memory).await?;
    Ok(Upload { slice, args: Vec::new(), assets: Vec::new(), memory })
}

/// Receives the remaining parts of a form.
pub async fn receive_form<S: SliceSink>(
    service: &SliceService,
    tenant: &Tenant,
    mut memory: RequestMemory,
    mut form: FormReader,
    sink: S,
) -> Result<Upload<S::Stored>, HttpProblem> {
    let (mut args, mut assets) = (Vec::new(), Vec::new());
    let (mut args_left, mut assets_left) = (ARGS_BYTES_MAX, ASSETS_BYTES_MAX);
    for _ in 0..PARTS_MAX {
        let Some(name) = form.next_part().await? else {
            return Err(HttpProblem::malformed("the form must have a part `slice`"));
        };
        let file_name = form.file_name().map(str::to_owned);
        let mut source = UploadSource::Part(&mut form);
        match &*name {
            "arg" => {
                let arg = source.collect(args_left, &mut memory).await?;
                args_left -= arg.len() as u64;
                args.push(arg);
            }
            "asset" | "asset_digest" if assets.len() >= ASSETS_MAX => {
                let detail = format!("the form has more than {ASSETS_MAX} assets");
                return Err(HttpProblem::new(422, "too_many_assets", detail));
            }
            "asset" => {
                let content =
                    receive_asset(service, tenant, &mut source, assets_left, &mut memory).await?;
                assets_left -= content.bytes().len() as u64;
                assets.push(FormAsset { content, file_name });
            }
            "asset_digest" => {
                let digest = source.collect(DIGEST_BYTES_MAX, &mut memory).await?;
                let content =
                    asset_named(service, tenant, &String::from_utf8_lossy(&digest)).await?;
                let left = assets_left.checked_sub(content.bytes().len() as u64);
                assets_left = left.ok_or_else(|| HttpProblem::too_large(ASSETS_BYTES_MAX))?;
                assets.push(FormAsset { content, file_name });
            }
            "slice" => {
                let slice = sink.store(&mut source, &mut memory).await?;
                if form.next_part().await?.is_some() {
                    return Err(HttpProblem::malformed(
                        "`slice` must be the last part of the form",
                    ));
                }
                return Ok(Upload { slice, args, assets, memory });
            }
            _ => {
                return Err(HttpProblem::malformed(
                    "the form may have the parts `arg` and `asset`, and `slice` as the last one",
                ));
            }
        }
    }
    Err(HttpProblem::malformed(format!("the form has more than {PARTS_MAX} parts")))
}

/// Sink for the input of a task.
impl<K: TaskKind> SliceSink for TaskUpload<K> {
    type Stored = Self;

    fn check_space(&self, bytes: u64) -> Result<(), HttpProblem> {
        Ok(Self::check_space(self, bytes)?)
    }

    async fn store(
        self,
        source: &mut UploadSource<'_>,
        memory: &mut RequestMemory,
    ) -> Result<Self, HttpProblem> {
        let write = |upload: &mut Self, bytes: &[u8]| Ok(upload.write(bytes)?);
        source.write_to(Vec::new(), memory, self, write, Ok).await
    }
}

/// Sink for a slice that runs at once. A short slice stays in memory. A longer one goes to a
/// temporary file.
pub struct RunSink<'a> {
    pub service: &'a SliceService,
    pub tenant: &'a Tenant,
}

/// A slice, and the file with its bytes if it is long.
pub struct ReceivedSlice {
    pub slice: Slice,
    pub file: Option<SpooledFile>,
}

impl<'a> RunSink<'a> {
    fn spool(&self) -> BodySpool<'a> {
        let Self { service, tenant } = *self;
        BodySpool { pools: &service.pools, owner: tenant, bytes_max: service.upload_bytes_max }
    }
}

impl SliceSink for RunSink<'_> {
    type Stored = ReceivedSlice;

    fn check_space(&self, bytes: u64) -> Result<(), HttpProblem> {
        self.spool().check_space(bytes)
    }

    async fn store(
        self,
        source: &mut UploadSource<'_>,
        memory: &mut RequestMemory,
    ) -> Result<ReceivedSlice, HttpProblem> {
        let spool = self.spool();
        let bytes_max = spool.bytes_max;
        match spool.receive(source, memory).await? {
            ReceivedBytes::Held(bytes) => {
                Ok(ReceivedSlice { slice: Slice::from_bytes(bytes), file: None })
            }
            ReceivedBytes::File(file) => {
                let slice = Slice::from_file(&file.path, bytes_max);
                let slice =
                    slice.map_err(|error| HttpProblem::of_host("storage_failed", &error))?;
                Ok(ReceivedSlice { slice, file: Some(file) })
            }
        }
    }
}

/// Sink for a slice that is needed as a file.
pub struct FileSink<'a>(pub RunSink<'a>);

impl SliceSink for FileSink<'_> {
    type Stored = SpooledFile;

    fn check_space(&self, bytes: u64) -> Result<(), HttpProblem> {
        self.0.check_space(bytes)
    }

    async fn store(
        self,
        source: &mut UploadSource<'_>,
        memory: &mut RequestMemory,
    ) -> Result<SpooledFile, HttpProblem> {
        self.0.spool().write(source, Vec::new(), memory).await
    }
}

/// Receives an asset. A long one is written to a file, and takes no memory of the request.
pub async fn receive_asset(
    service: &SliceService,
    tenant: &Tenant,
    source: &mut UploadSource<'_>,
    bytes_max: u64,
    memory: &mut RequestMemory,
) -> Result<Asset, HttpProblem> {
    match (BodySpool { pools: &service.pools, owner: tenant, bytes_max })
        .receive(source, memory)
        .await?
    {
        ReceivedBytes::Held(bytes) => Ok(Asset::new(bytes)),
        ReceivedBytes::File(file) => service.pools.on_disk(tenant, move || map_asset(file)).await?,
    }
}

/// Hashes and maps a file, on one thread. The asset holds the file's share of the disk quota.
pub fn map_asset(SpooledFile { path, share }: SpooledFile) -> Result<Asset, HttpProblem> {
    let map = || {
        let file = File::open(&path)?;
        path.close()?;
        let bytes = file.metadata()?.len();
        // SAFETY: the file is complete, and has no name by which anybody could open it.
        unsafe { map_private(file, 0..bytes, &HashThreads::new(1), share) }
    };
    map().map_err(|error| HttpProblem::of_host("storage_failed", &error))
}

/// Returns an asset that the tenant has uploaded, or a file of a stored model.
pub async fn asset_named(
    service: &SliceService,
    tenant: &Tenant,
    digest: &str,
) -> Result<Asset, HttpProblem> {
    let invalid =
        |_| HttpProblem::malformed("name an asset by its digest of 64 hexadecimal digits");
    let digest: Digest = digest.trim().parse().map_err(invalid)?;
    if let Some(asset) = service.uploaded_assets.find(tenant, digest) {
        return Ok(asset);
    }
    let stored = service.stored_assets.clone();
    service.pools.on_disk(tenant, move || stored.asset_of(&digest)).await?.ok_or_else(|| {
        let detail = format!("this node lacks the asset; send it with `PUT /v1/assets/{digest}`");
        HttpProblem::new(404, "no_such_asset", detail)
    })
}
