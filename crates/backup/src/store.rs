//! Accesses object stores: S3 and compatible services, Google Cloud Storage and Azure.
//!
//! `object_store` 0.14 retries a request after status 5xx, 429 or 408 and after a lost connection.
//! It also retries idempotent requests after a timeout, which covers all requests here except
//! deletions. A multipart upload becomes visible atomically with its last request.
//!
//! It does not resume a download that fails more than `retry_timeout` after it started, so objects
//! are read in ranges. Nor does it retry an interrupted listing, or transient S3 errors with other
//! status codes; [`with_retries`] does.

use crate::bucket_url::{NameRange, ObjectEntry, Provider, Visitor};
use crate::error::{BackupError, has_cause};
use crate::listing::visit_keys;
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::client::{HttpClient, HttpConnector, HttpError, ReqwestConnector};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::multipart::{MultipartStore, PartId};
use object_store::path::Path;
use object_store::{
    Certificate, ClientConfigKey, ClientOptions, GetOptions, GetRange, MultipartId, ObjectStore,
    ObjectStoreExt, PutPayload, RetryConfig, RetryError,
};
use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::env;
use std::error::Error;
use std::fmt::Debug;
use std::future::Future;
use std::io::{self, Read, Write};
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;

/// Bytes per request. An S3 object can have at most 10,000 parts.
const PART_SIZE: u64 = 8 << 20;
/// Maximum number of part uploads in flight.
const MAX_PARTS_IN_FLIGHT: usize = 3;
/// A failed request is not retried once this much time has passed since its first attempt began.
const RETRY_TIMEOUT: Duration = Duration::from_secs(15);
/// The delay before the first retry. It doubles after each attempt.
const INITIAL_BACKOFF: Duration = Duration::from_millis(200);
/// Error codes of transient failures. All but the last three come with a status that `object_store`
/// treats as permanent.
const TRANSIENT_CODES: [&str; 6] = [
    "RequestTimeout",
    "OperationAborted",
    "ConditionalRequestConflict",
    "InternalError",
    "ServiceUnavailable",
    "SlowDown",
];
/// The limit for a whole request. The parts in flight fit into it at 0.4 Mbit/s.
const REQUEST_TIMEOUT: &str = "10m";
/// How long a response may stall. The timer also runs while the request is sent, so larger uploads
/// cannot use it.
const READ_TIMEOUT: &str = "30s";
/// The largest request body to which [`READ_TIMEOUT`] applies.
const MAX_SMALL_UPLOAD: usize = 256 << 10;
/// Maximum number of characters of a response shown in an error.
const MAX_ERROR_CHARS: usize = 400;

/// Builds the client for one URL scheme, configured by the provider's usual environment variables.
type StoreClientFactory = fn(&str, StoreClientOptions) -> object_store::Result<StoreClient>;

/// A client's *profile*: the settings that `object_store` fixes per client, but that differ between requests.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
struct StoreClientOptions {
    /// The request body may exceed [`MAX_SMALL_UPLOAD`], so the client has no read timeout.
    large_upload: bool,
    /// Uploads carry a checksum. Only the S3 client supports this.
    checksums: bool,
}

impl StoreClientOptions {
    /// Returns the timeouts that no environment variable with the provider's prefix overrides.
    fn timeouts(self, prefix: &str) -> Vec<(ClientConfigKey, &'static str)> {
        let mut timeouts = vec![(ClientConfigKey::Timeout, REQUEST_TIMEOUT)];
        // The read timeout also runs while a request is sent, so it would end a large upload on a slow link.
        if !self.large_upload {
            timeouts.push((ClientConfigKey::ReadTimeout, READ_TIMEOUT));
        }
        let variable = |key: &ClientConfigKey| format!("{prefix}{}", key.as_ref().to_uppercase());
        timeouts.retain(|(key, _)| env::var_os(variable(key)).is_none());
        timeouts
    }
}

/// One client, viewed through its traits.
#[derive(Debug, Clone)]
struct StoreClient {
    objects: Arc<dyn ObjectStore>,
    parts: Arc<dyn MultipartClient>,
    pages: Arc<dyn Pages>,
}

trait MultipartClient: MultipartStore + Debug {}
impl<T: MultipartStore + Debug> MultipartClient for T {}

trait Pages: PaginatedListStore + Debug {}
impl<T: PaginatedListStore + Debug> Pages for T {}

impl<T: ObjectStore + MultipartStore + PaginatedListStore> From<T> for StoreClient {
    fn from(client: T) -> StoreClient {
        let client = Arc::new(client);
        StoreClient {
            objects: Arc::<T>::clone(&client),
            pages: Arc::<T>::clone(&client),
            parts: client,
        }
    }
}

/// A bucket or container, or a prefix within one.
#[derive(Debug)]
pub(crate) struct BucketStore {
    client: StoreClient,
    open: StoreClientFactory,
    /// Clients with other profiles, created on first use.
    upload_clients: Mutex<HashMap<StoreClientOptions, StoreClient>>,
    /// Set once the bucket has demanded upload checksums, as S3 does with Object Lock. They are off
    /// until then, because some S3-compatible stores reject them.
    checksums: AtomicBool,
    prefix: Path,
    /// The location's URL without a trailing slash. Clients are also built from it.
    display_name: String,
    /// A dedicated runtime, so that callers need none. `None` only during drop.
    runtime: Option<Runtime>,
}

impl BucketStore {
    /// Opens a store. Returns `None` if `place` is not an object store URL.
    pub(crate) fn open(place: &str) -> Option<Result<BucketStore, BackupError>> {
        let (provider, path) = Provider::split(place)?;
        let open: StoreClientFactory = match provider {
            Provider::S3 => s3,
            Provider::Google => google,
            Provider::Azure => azure,
        };
        let refused = |error: &dyn Error| BackupError::Usage(format!("{place}: {}", cause(error)));
        // `path` is BUCKET or BUCKET/PREFIX.
        let prefix = path.split_once('/').map_or("", |(_, p)| p);
        let opened = || {
            let runtime = tokio::runtime::Builder::new_multi_thread()
                .worker_threads(1)
                .thread_name("backup")
                .enable_all()
                .build();
            Ok(BucketStore {
                client: open(place, StoreClientOptions::default())
                    .map_err(|error| refused(&error))?,
                open,
                upload_clients: Mutex::default(),
                checksums: AtomicBool::new(false),
                prefix: Path::parse(prefix).map_err(|error| refused(&error))?,
                display_name: place.trim_end_matches('/').to_owned(),
                runtime: Some(runtime.map_err(|error| refused(&error))?),
            })
        };
        Some(opened())
    }

    pub(crate) fn display_name(&self, name: &str) -> String {
        format!("{}/{name}", self.display_name)
    }

    /// Returns a warning if the environment configures credentials that are not used.
    pub(crate) fn warning(&self) -> Option<String> {
        let shared_file =
            env::home_dir().is_some_and(|home| home.join(".aws/credentials").exists());
        let is_set = |name: &str| env::var_os(name).is_some();
        ignored_credentials(&self.display_name, is_set, shared_file)
    }

    /// Enables upload checksums if `error` demands them, and returns whether it does. Once enabled, they stay so.
    pub(crate) fn enable_checksums(&self, error: &io::Error) -> bool {
        let demanded = has_cause::<ChecksumRequired>(error);
        self.checksums.fetch_or(demanded, Ordering::Relaxed);
        demanded
    }

    /// Returns the client with these options, and creates it on first use.
    fn upload_client(&self, profile: StoreClientOptions) -> io::Result<StoreClient> {
        if profile == StoreClientOptions::default() {
            return Ok(self.client.clone());
        }
        let mut clients = self
            .upload_clients
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        Ok(match clients.entry(profile) {
            Entry::Occupied(entry) => entry.get().clone(),
            Entry::Vacant(entry) => {
                let client = (self.open)(&self.display_name, profile).map_err(to_io_error)?;
                entry.insert(client).clone()
            }
        })
    }

    /// Passes the objects of a range to `visit`, in the order of their names. The range's `prefix` and `after` are relative to its
    /// directory. `expected` is how many objects the caller expects to need, and limits only the first page.
    pub(crate) fn visit(
        &self,
        range: NameRange<'_>,
        visit: Visitor<'_, ObjectEntry>,
    ) -> io::Result<()> {
        let directory = format!("{}/", self.path(range.directory));
        let prefix = format!("{directory}{}", range.prefix);
        let after = range.after.map(|name| format!("{directory}{name}"));
        let pages = &self.client.pages;
        let page = |options: PaginatedListOptions| {
            let request = || pages.list_paginated(Some(&prefix), options.clone());
            self.runtime().handle().block_on(with_retries(request))
        };
        let visit_key = |key: String, bytes| match key.strip_prefix(&directory) {
            // `directory` includes the location's prefix, which an object's name omits.
            Some(below) if !key.ends_with('/') => {
                let name = format!("{}/{below}", range.directory);
                visit(ObjectEntry { name, bytes })
            }
            // This is no object of the directory. Consoles and sync tools create a key that ends in a slash for each directory.
            _ => ControlFlow::Continue(()),
        };
        visit_keys(after, range.expected, page, visit_key).map_err(to_io_error)
    }

    /// Opens an object for reading in ranges.
    pub(crate) fn read(self: &Arc<BucketStore>, name: &str) -> io::Result<ObjectDownload> {
        let mut download = ObjectDownload {
            store: Arc::clone(self),
            path: self.path(name),
            buffered: Bytes::new(),
            at: 0,
            next: None,
        };
        // Wait for the first range, so that a missing object is reported immediately.
        download.fetch();
        download.advance()?;
        Ok(download)
    }

    /// Starts an upload. No request is sent before a part is full or the upload is finished.
    pub(crate) fn write(self: &Arc<BucketStore>, name: &str) -> ObjectUpload {
        ObjectUpload {
            store: Arc::clone(self),
            path: self.path(name),
            checksums: self.checksums.load(Ordering::Relaxed),
            buffer: Vec::new(),
            id: None,
            in_flight: VecDeque::new(),
            parts: Vec::new(),
        }
    }

    /// Removes objects in bulk. S3 accepts 1,000 names per request.
    pub(crate) fn remove(&self, names: &[String]) -> io::Result<()> {
        let paths: Vec<Path> = names.iter().map(|name| self.path(name)).collect();
        self.wait(async || {
            let paths = stream::iter(paths.clone()).map(Ok).boxed();
            let mut removed = self.client.objects.delete_stream(paths);
            while let Some(one) = removed.next().await {
                match one {
                    // An earlier attempt, or another member, has already removed it.
                    Err(object_store::Error::NotFound { .. }) => {}
                    one => drop(one?),
                }
            }
            Ok(())
        })
    }

    /// Returns an object's key, below the location's prefix.
    fn path(&self, name: &str) -> Path {
        let parts = self.prefix.parts();
        let name = name.split('/').map(Into::into);
        parts.chain(name).collect()
    }

    fn runtime(&self) -> &Runtime {
        self.runtime
            .as_ref()
            .expect("the runtime is set until drop")
    }

    /// Blocks until a request has succeeded, or has failed after its retries.
    fn wait<T, F>(&self, work: impl FnMut() -> F) -> io::Result<T>
    where
        F: Future<Output = object_store::Result<T>>,
    {
        let done = self.runtime().handle().block_on(with_retries(work));
        done.map_err(to_io_error)
    }
}

/// Retries transient failures with exponential backoff. `work` must be idempotent.
async fn with_retries<T, F>(mut work: impl FnMut() -> F) -> object_store::Result<T>
where
    F: Future<Output = object_store::Result<T>>,
{
    let (start, mut backoff) = (Instant::now(), INITIAL_BACKOFF);
    loop {
        match work().await {
            Err(error) if is_transient(&error) && start.elapsed() < RETRY_TIMEOUT => {
                tokio::time::sleep(backoff).await;
                backoff *= 2;
            }
            done => return done,
        }
    }
}

impl Drop for BucketStore {
    fn drop(&mut self) {
        // A normal shutdown waits for the runtime's threads, which is not allowed in an async task.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// Reads an object in consecutive ranges.
#[derive(Debug)]
pub(crate) struct ObjectDownload {
    store: Arc<BucketStore>,
    path: Path,
    buffered: Bytes,
    /// Offset of the next range.
    at: u64,
    next: Option<JoinHandle<object_store::Result<(Bytes, u64)>>>,
}

impl ObjectDownload {
    /// Prefetches the next range while the current one is consumed.
    fn fetch(&mut self) {
        let (store, path) = (Arc::clone(&self.store.client.objects), self.path.clone());
        let range = self.at..self.at + PART_SIZE;
        let get = move || {
            let (store, path) = (Arc::clone(&store), path.clone());
            let options = GetOptions {
                range: Some(GetRange::Bounded(range.clone())),
                ..GetOptions::default()
            };
            async move {
                let answer = store.get_opts(&path, options).await?;
                let len = answer.meta.size;
                Ok((answer.bytes().await?, len))
            }
        };
        self.next = Some(
            self.store
                .runtime()
                .spawn(async move { with_retries(get).await }),
        );
    }

    /// Waits for the prefetched range, makes it the buffer, and prefetches the next. At the end of the object it does
    /// nothing.
    fn advance(&mut self) -> io::Result<()> {
        let Some(next) = self.next.take() else {
            return Ok(());
        };
        let answer = self.store.runtime().handle().block_on(next);
        let (bytes, len) = answer.map_err(io::Error::other)?.map_err(to_io_error)?;
        self.at += bytes.len() as u64;
        // `len` is the size of the whole object. An empty range before its end would look like the end to the reader.
        if bytes.is_empty() && self.at < len {
            let what = format!("the response ends at byte {} of {len}", self.at);
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, what));
        }
        self.buffered = bytes;
        if self.at < len {
            self.fetch();
        }
        Ok(())
    }
}

impl Read for ObjectDownload {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        if self.buffered.is_empty() {
            self.advance()?;
        }
        // If the buffer is still empty, the object has ended, and this returns 0.
        let read = self.buffered.len().min(buf.len());
        buf[..read].copy_from_slice(&self.buffered.split_to(read));
        Ok(read)
    }
}

impl Drop for ObjectDownload {
    fn drop(&mut self) {
        if let Some(next) = self.next.take() {
            next.abort();
        }
    }
}

/// An upload in progress. A small object takes one request, and a larger one uses a multipart
/// upload.
#[derive(Debug)]
pub(crate) struct ObjectUpload {
    store: Arc<BucketStore>,
    path: Path,
    /// Fixed at the start, because all parts of an upload must agree.
    checksums: bool,
    buffer: Vec<u8>,
    /// The ID of the multipart upload, once it has started.
    id: Option<MultipartId>,
    in_flight: VecDeque<JoinHandle<object_store::Result<PartId>>>,
    parts: Vec<PartId>,
}

impl ObjectUpload {
    /// Returns the client for this upload. A large one needs a client without a read timeout.
    fn client(&self) -> io::Result<StoreClient> {
        self.store.upload_client(StoreClientOptions {
            large_upload: self.id.is_some() || self.buffer.len() > MAX_SMALL_UPLOAD,
            checksums: self.checksums,
        })
    }

    /// Sends the rest, and makes the object visible: with one request, or by completing the multipart upload.
    pub(crate) fn finish(mut self) -> io::Result<()> {
        let (store, path) = (Arc::clone(&self.store), self.path.clone());
        let client = self.client()?;
        // No part was sent, so the buffer is the whole object.
        if self.id.is_none() {
            let all = PutPayload::from(std::mem::take(&mut self.buffer));
            return store
                .wait(|| client.objects.put(&path, all.clone()))
                .map(drop);
        }
        if !self.buffer.is_empty() {
            self.send()?;
        }
        while !self.in_flight.is_empty() {
            self.wait_for_one()?;
        }
        // The ID is always set here: the case without one has returned above.
        let Some(id) = self.id.clone() else {
            return Ok(());
        };
        let completed = store.wait(|| {
            let parts = self.parts.clone();
            client.parts.complete_multipart(&path, &id, parts)
        });
        if let Err(error) = completed {
            // An earlier attempt may have succeeded with its response lost. The upload ID is then
            // unknown to the store, but the object exists, which counts as success. If `head` fails too, report the first error.
            store
                .wait(|| client.objects.head(&path))
                .map_err(|_| error)?;
        }
        // Without an ID, the drop does not abort the upload.
        self.id = None;
        Ok(())
    }

    /// Sends the buffer as the next part.
    fn send(&mut self) -> io::Result<()> {
        let (store, path) = (Arc::clone(&self.store), self.path.clone());
        let parts = self.client()?.parts;
        let id = match &self.id {
            Some(id) => id.clone(),
            None => {
                let id = store.wait(|| parts.create_multipart(&path))?;
                self.id.insert(id).clone()
            }
        };
        if self.in_flight.len() == MAX_PARTS_IN_FLIGHT {
            self.wait_for_one()?;
        }
        // The index of this part: it follows all finished ones and those in flight.
        let at = self.parts.len() + self.in_flight.len();
        let part = PutPayload::from(std::mem::take(&mut self.buffer));
        self.in_flight.push_back(store.runtime().spawn(async move {
            with_retries(|| parts.put_part(&path, &id, at, part.clone())).await
        }));
        Ok(())
    }

    /// Waits for the oldest part in flight, which keeps the finished parts in order.
    fn wait_for_one(&mut self) -> io::Result<()> {
        if let Some(first) = self.in_flight.pop_front() {
            let part = self.store.runtime().handle().block_on(first);
            let part = part.map_err(io::Error::other)?.map_err(to_io_error)?;
            self.parts.push(part);
        }
        Ok(())
    }
}

impl Write for ObjectUpload {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        // Take only what fits into the current part. The caller writes the rest again.
        let taken = bytes.len().min(PART_SIZE as usize - self.buffer.len());
        self.buffer.extend_from_slice(&bytes[..taken]);
        if self.buffer.len() as u64 == PART_SIZE {
            self.send()?;
        }
        Ok(taken)
    }

    /// Does nothing: stores require a minimum size of all parts but the last, so a partial one waits for `finish`.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for ObjectUpload {
    fn drop(&mut self) {
        self.in_flight.iter().for_each(JoinHandle::abort);
        // An ID remains only if a multipart upload was started and not completed.
        if let Some(id) = self.id.take() {
            // Abort in the background, as a best effort: a killed server also leaves its parts
            // behind.
            let (parts, path) = (Arc::clone(&self.store.client.parts), self.path.clone());
            let abort = async move { parts.abort_multipart(&path, &id).await };
            self.store.runtime().spawn(abort);
        }
    }
}

/// Creates the HTTP clients of all providers.
#[derive(Debug)]
struct Connector;

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let connector = ReqwestConnector::default();
        let allows_http = options
            .get_config_value(&ClientConfigKey::AllowHttp)
            .is_some_and(|value| value != "false");
        match connector.connect(options) {
            // On a system without CA certificates, reqwest fails to build a client, even for an `http://` endpoint. If plain HTTP is
            // allowed, build one without the system's CAs. That is safe: it rejects the HTTPS servers that it cannot verify.
            Err(_) if allows_http => {
                connector.connect(&options.clone().with_no_system_certificates(true))
            }
            built => built,
        }
    }
}

/// Limits the retries within `object_store`, whose default of three minutes would delay the report of an outage.
fn retry_config() -> RetryConfig {
    RetryConfig {
        max_retries: 5,
        retry_timeout: Duration::from_secs(20),
        ..RetryConfig::default()
    }
}

/// Builds an S3 client from the `AWS_` environment variables.
fn s3(place: &str, profile: StoreClientOptions) -> object_store::Result<StoreClient> {
    let mut options = ClientOptions::new();
    for certificate in ca_bundle()? {
        options = options.with_root_certificate(certificate);
    }
    // The loop below does the work of `AmazonS3Builder::from_env`, which cannot be used: `with_client_options`, which adds the CAs,
    // replaces all client settings, and so must come before the variables are applied.
    let mut builder = AmazonS3Builder::new().with_client_options(options);
    // Variables that are not UTF-8, or that name no setting of `object_store`, are ignored.
    for (name, value) in env::vars_os() {
        let name = name.to_str().filter(|name| name.starts_with("AWS_"));
        let key = name.and_then(|name| name.to_ascii_lowercase().parse().ok());
        if let Some((key, value)) = key.zip(value.to_str()) {
            builder = builder.with_config(key, value);
        }
    }
    for (key, value) in profile.timeouts("AWS_") {
        builder = builder.with_config(AmazonS3ConfigKey::Client(key), value);
    }
    // An endpoint can be set for all AWS services, or for S3 alone (`AWS_ENDPOINT_URL_S3`).
    for key in [AmazonS3ConfigKey::Endpoint, AmazonS3ConfigKey::S3Endpoint] {
        if is_plain(builder.get_config_value(&key)) {
            builder = builder.with_allow_http(true);
        }
    }
    if profile.checksums {
        builder = builder.with_checksum_algorithm(Checksum::SHA256);
    }
    let builder = builder.with_http_connector(Connector);
    Ok(builder
        .with_url(place)
        .with_retry(retry_config())
        .build()?
        .into())
}

/// Reads the CA certificates that `AWS_CA_BUNDLE` names.
fn ca_bundle() -> object_store::Result<Vec<Certificate>> {
    let Some(path) = env::var_os("AWS_CA_BUNDLE").filter(|path| !path.is_empty()) else {
        return Ok(Vec::new());
    };
    let pem = std::fs::read(&path).map_err(|error| object_store::Error::Generic {
        store: "S3",
        source: format!("cannot read AWS_CA_BUNDLE={}: {error}", path.display()).into(),
    })?;
    Certificate::from_pem_bundle(&pem)
}

/// Returns a warning if the user seems to rely on an AWS profile, which `object_store` does not read. `is_set` tests an
/// environment variable, and `has_shared_file` says whether `~/.aws/credentials` exists.
fn ignored_credentials(
    place: &str,
    is_set: impl Fn(&str) -> bool,
    has_shared_file: bool,
) -> Option<String> {
    let has_profile = is_set("AWS_PROFILE") || has_shared_file;
    // This matches `s3://` and `s3a://`.
    let is_s3 = place.starts_with("s3");
    // An access key in the environment is used, so the profile does not matter.
    let has_access_key = is_set("AWS_ACCESS_KEY_ID");
    (is_s3 && has_profile && !has_access_key).then(|| {
        "AWS_PROFILE and ~/.aws are not read, so the role of the machine or pod is used: to use a profile, set \
         the variables that `aws configure export-credentials --format env` prints"
            .to_owned()
    })
}

/// Builds a Google Cloud Storage client from the `GOOGLE_` environment variables.
fn google(place: &str, profile: StoreClientOptions) -> object_store::Result<StoreClient> {
    let mut builder = GoogleCloudStorageBuilder::from_env();
    for (key, value) in profile.timeouts("GOOGLE_") {
        builder = builder.with_config(GoogleConfigKey::Client(key), value);
    }
    if is_plain(builder.get_config_value(&GoogleConfigKey::BaseUrl)) {
        builder = builder.with_config(GoogleConfigKey::Client(ClientConfigKey::AllowHttp), "true");
    }
    let builder = builder.with_http_connector(Connector);
    Ok(builder
        .with_url(place)
        .with_retry(retry_config())
        .build()?
        .into())
}

/// Builds an Azure client from the `AZURE_` environment variables.
fn azure(place: &str, profile: StoreClientOptions) -> object_store::Result<StoreClient> {
    let mut builder = MicrosoftAzureBuilder::from_env();
    for (key, value) in profile.timeouts("AZURE_") {
        builder = builder.with_config(AzureConfigKey::Client(key), value);
    }
    if is_plain(builder.get_config_value(&AzureConfigKey::Endpoint)) {
        builder = builder.with_allow_http(true);
    }
    let builder = builder.with_http_connector(Connector);
    Ok(builder
        .with_url(place)
        .with_retry(retry_config())
        .build()?
        .into())
}

/// Returns whether an endpoint uses `http://`, which is taken as consent to connect without TLS.
fn is_plain(endpoint: Option<String>) -> bool {
    endpoint.is_some_and(|endpoint| endpoint.starts_with("http://"))
}

/// The message of a bucket that has rejected an upload because it had no checksum.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct ChecksumRequired(String);

/// Converts an error of `object_store`, which offers a response only as text, into one whose kind or type says what
/// callers need to know.
fn to_io_error(error: object_store::Error) -> io::Error {
    // Callers use these kinds to recognise a missing object and a denied request.
    let kind = match error {
        object_store::Error::NotFound { .. } => io::ErrorKind::NotFound,
        object_store::Error::PermissionDenied { .. } => io::ErrorKind::PermissionDenied,
        object_store::Error::AlreadyExists { .. } => io::ErrorKind::AlreadyExists,
        _ if response_status(&error) == Some(403) => io::ErrorKind::PermissionDenied,
        _ => io::ErrorKind::Other,
    };
    let message = cause(&error);
    // S3 has no specific error code for an upload that lacks a required checksum, but its message names the missing header.
    let demands_checksum = message.contains("Content-MD5");
    match demands_checksum {
        true => io::Error::new(kind, ChecksumRequired(message)),
        false => io::Error::new(kind, message),
    }
}

/// Returns the root cause from the storage service or operating system. The outer errors only
/// repeat it along with the request. Of an XML error response, only the code and the message are kept.
fn cause(error: &dyn Error) -> String {
    let text = root_message(error);
    one_line(
        &match (xml_text(&text, "Code"), xml_text(&text, "Message")) {
            (Some(code), Some(message)) => format!("{code}: {message}"),
            _ => text,
        },
    )
}

/// Returns whether a retry may succeed. The error code in the response decides, if there is one.
fn is_transient(error: &object_store::Error) -> bool {
    match xml_text(&root_message(error), "Code") {
        Some(code) => TRANSIENT_CODES.contains(&code),
        None => match response_status(error) {
            Some(status) => matches!(status, 408 | 429 | 500..),
            // A denied deletion has neither: S3 reports it for each key, in a successful response.
            None => causes(error).any(|it| it.is::<HttpError>()),
        },
    }
}

/// Returns the HTTP status of the response that caused an error.
fn response_status(error: &object_store::Error) -> Option<u16> {
    let failure = causes(error).find_map(|it| it.downcast_ref::<RetryError>())?;
    Some(failure.status()?.as_u16())
}

fn causes(error: &object_store::Error) -> impl Iterator<Item = &(dyn Error + 'static)> {
    std::iter::successors(error.source(), |&it| it.source())
}

/// Returns the message of the last error in the chain of sources.
fn root_message(error: &dyn Error) -> String {
    let mut cause = error;
    while let Some(inner) = cause.source() {
        cause = inner;
    }
    cause.to_string()
}

/// Returns the text of the first XML element with the given name.
fn xml_text<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = xml.split_once(&format!("<{name}>"))?;
    Some(rest.split_once("</")?.0)
}

/// Collapses a response, which may be pages of XML, into one line of bounded length.
fn one_line(text: &str) -> String {
    let words: Vec<&str> = text.split_whitespace().collect();
    let line = words.join(" ").replace(char::is_control, "");
    match line.char_indices().nth(MAX_ERROR_CHARS) {
        Some((end, _)) => format!("{}...", &line[..end]),
        None => line,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_demand_for_checksums_has_its_own_type() {
        let messages = ["Content-MD5 is required", "Access Denied"];
        let is_demand = messages.map(|message| {
            let body = format!("<Code>InvalidRequest</Code><Message>{message}</Message>");
            let error = to_io_error(object_store::Error::Generic {
                store: "S3",
                source: body.into(),
            });
            assert_eq!(error.to_string(), format!("InvalidRequest: {message}"));
            has_cause::<ChecksumRequired>(&error)
        });
        assert_eq!(is_demand, [true, false]);
    }

    #[test]
    fn only_a_listed_code_or_a_failed_connection_is_retried() {
        let generic = |source| object_store::Error::Generic {
            store: "S3",
            source,
        };
        let reset = io::Error::from(io::ErrorKind::ConnectionReset);
        let reset = HttpError::new(object_store::client::HttpErrorKind::Interrupted, reset);
        assert!(is_transient(&generic(reset.into())));
        assert!(is_transient(&generic("<Code>SlowDown</Code>".into())));
        assert!(!is_transient(&generic(
            "DeleteObjects request failed for key a".into()
        )));
    }

    #[test]
    fn an_unused_aws_profile_is_reported() {
        let warns = |place, set: &[&str], file| {
            ignored_credentials(place, |name| set.contains(&name), file).is_some()
        };
        assert!(warns("s3://b", &["AWS_PROFILE"], false));
        assert!(warns("s3://b", &[], true));
        assert!(!warns("s3://b", &[], false));
        assert!(!warns(
            "s3://b",
            &["AWS_PROFILE", "AWS_ACCESS_KEY_ID"],
            true
        ));
        assert!(!warns("gs://b", &["AWS_PROFILE"], true));
    }
}
