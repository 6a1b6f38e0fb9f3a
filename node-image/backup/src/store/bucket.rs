//! A blocking [`Store`] on top of `object_store`, with timeouts and errors fit for a status.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::{StreamExt, TryStreamExt};
use holdfast_wire::backup_agent::Location;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt, PutMode, PutPayload, PutResult};
use tokio::runtime::Runtime;

use super::client::{self, Credentials};
use super::explain::{explain, is_unsupported, redact};
use super::{Listed, Store, Version};
use crate::encryption::Keys;
use crate::error::{Error, Reason, Result, lock};

/// For one request with its retries. A directory on a network volume has no other timeout.
const TIMEOUT: Duration = Duration::from_secs(90);

/// A client without and one with checksums on its uploads.
type Clients = [Option<Arc<dyn ObjectStore>>; 2];

pub(crate) struct Bucket {
    location: Location,
    /// Empty, or a directory and a slash.
    prefix: String,
    runtime: Runtime,
    clients: Mutex<(Credentials, Clients)>,
    /// Object Lock requires checksums, and some S3-compatible stores refuse them.
    sends_checksums: AtomicBool,
    /// The text of the key file, and its keys.
    keys: Mutex<Option<(String, Keys)>>,
}

impl Bucket {
    pub(crate) fn new(location: &Location) -> Result<Self> {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.map_err(|error| Reason::StoreUnavailable.error(error))?;
        Ok(Self {
            location: location.clone(),
            prefix: String::new(),
            runtime,
            clients: Mutex::default(),
            sends_checksums: AtomicBool::new(true),
            keys: Mutex::default(),
        })
    }

    pub(crate) fn within(self, directory: &str) -> Self {
        Self { prefix: format!("{directory}/"), ..self }
    }

    /// The argument of [`Self::within`].
    pub(crate) fn directory(&self) -> &str {
        self.prefix.trim_end_matches('/')
    }

    /// The directories at the top.
    pub(crate) fn directories(&self) -> Result<Vec<String>> {
        let listed = self.run("list", "", self.client()?.list_with_delimiter(None))?;
        Ok(listed.common_prefixes.iter().map(Path::to_string).collect())
    }

    pub(crate) fn size(&self, name: &str) -> Result<u64> {
        Ok(self.run("read", name, self.client()?.head(&self.path(name)?))?.size)
    }

    pub(crate) fn range(&self, name: &str, range: Range<u64>) -> Result<Vec<u8>> {
        Ok(self.run("read", name, self.client()?.get_range(&self.path(name)?, range))?.into())
    }

    fn client(&self) -> Result<Arc<dyn ObjectStore>> {
        self.client_with(self.sends_checksums.load(Relaxed))
    }

    /// The client for the current credentials, which Kubernetes replaces when their Secret changes.
    fn client_with(&self, checksums: bool) -> Result<Arc<dyn ObjectStore>> {
        let credentials = client::read_credentials(&self.location)?;
        let mut cached = lock(&self.clients);
        if cached.0 != credentials {
            *cached = (credentials.clone(), Clients::default());
        }
        let client = match &mut cached.1[usize::from(checksums)] {
            Some(client) => client,
            none => none.insert(
                client::build(&self.location, &credentials, checksums)
                    .map_err(|error| error.reason.error(redact(&error.message, &credentials)))?,
            ),
        };
        Ok(Arc::clone(client))
    }

    fn path(&self, name: &str) -> Result<Path> {
        Path::parse(format!("{}{name}", self.prefix))
            .map_err(|error| Reason::InvalidSettings.error(error))
    }

    fn run<T>(
        &self,
        verb: &str,
        name: &str,
        request: impl Future<Output = object_store::Result<T>>,
    ) -> Result<T> {
        let result = self.runtime.block_on(async { tokio::time::timeout(TIMEOUT, request).await });
        let Error { reason, message } = match result {
            Ok(Ok(done)) => return Ok(done),
            Ok(Err(error)) => explain(&error, verb == "read"),
            Err(_) => Reason::StoreUnavailable.error("timed out"),
        };
        let (url, why) =
            (self.location.url.trim_end_matches('/'), redact(&message, &lock(&self.clients).0));
        reason.fail(format!("failed to {verb} {url}/{}{name}: {why}", self.prefix))
    }

    /// Uploads with or without a checksum, whichever the store accepts.
    fn upload(&self, name: &str, payload: PutPayload) -> Result<PutResult> {
        let (path, checksums) = (self.path(name)?, self.sends_checksums.load(Relaxed));
        let client = self.client_with(checksums)?;
        let refusal = self.run("write", name, async {
            match client.put(&path, payload.clone()).await {
                Err(error) if is_unsupported(&error) => Ok(Err(error)),
                result => result.map(Ok),
            }
        })?;
        refusal.or_else(|refusal| {
            let other = self.client_with(!checksums)?;
            let retry = async { other.put(&path, payload).await.map_err(|_| refusal) };
            let done = self.run("write", name, retry)?;
            self.sends_checksums.store(!checksums, Relaxed);
            Ok(done)
        })
    }
}

fn unless_missing<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.reason == Reason::MissingObject => Ok(None),
        result => result.map(Some),
    }
}

impl Store for Bucket {
    fn put(&self, name: &str, bytes: Vec<u8>) -> Result {
        self.upload(name, bytes.into()).map(drop)
    }

    fn replace(
        &self,
        name: &str,
        bytes: Vec<u8>,
        expected: Option<&Version>,
    ) -> Result<Option<Version>> {
        use object_store::Error::{AlreadyExists, Precondition};
        let (client, path, payload) = (self.client()?, self.path(name)?, PutPayload::from(bytes));
        let mode = expected.cloned().map_or(PutMode::Create, PutMode::Update);
        // A directory has no conditional update, and not every volume has the links for a creation.
        let has_conditions = !client::is_directory(&self.location)
            && expected.is_none_or(|version| version.e_tag.is_some());
        if has_conditions {
            let attempt = self.run("write", name, async {
                match client.put_opts(&path, payload.clone(), mode.into()).await {
                    Err(error @ (AlreadyExists { .. } | Precondition { .. })) => Ok(Err(error)),
                    Err(error) if is_unsupported(&error) => Ok(Err(error)),
                    result => result.map(Ok),
                }
            })?;
            match attempt {
                Ok(done) => return Ok(Some(done.into())),
                Err(AlreadyExists { .. }) => return Ok(None),
                // Some stores refuse every condition, or find every ETag different.
                Err(_) => {}
            }
        }
        if self.version(name)?.as_ref() != expected {
            return Ok(None);
        }
        Ok(Some(self.upload(name, payload)?.into()))
    }

    fn get(&self, name: &str) -> Result<Option<Vec<u8>>> {
        let (client, path) = (self.client()?, self.path(name)?);
        let read = self.run("read", name, async { client.get(&path).await?.bytes().await });
        Ok(unless_missing(read)?.map(Vec::from))
    }

    fn version(&self, name: &str) -> Result<Option<Version>> {
        let found = unless_missing(self.run("read", name, self.client()?.head(&self.path(name)?)))?;
        Ok(found.map(|object| Version { e_tag: object.e_tag, version: object.version }))
    }

    fn list(&self, directory: &str, after: &str, limit: usize) -> Result<Vec<Listed>> {
        let (client, path, start) = (self.client()?, self.path(directory)?, self.path(after)?);
        let mut objects = self.run("list", directory, async {
            Ok(match after {
                "" => client.list(Some(&path)),
                _ => client.list_with_offset(Some(&path), &start),
            })
        })?;
        // A directory is listed in any order, so all of it must be read.
        let (mut found, mut is_sorted) = (Vec::new(), self.lists_in_pages());
        while (found.len() < limit || !is_sorted)
            && let Some(object) = self.run("list", directory, objects.try_next())?
        {
            let name = object.location.as_ref().strip_prefix(&self.prefix).unwrap_or_default();
            is_sorted &= found.last().is_none_or(|last: &Listed| *last.name < *name);
            if name > after {
                let modified_ms = object.last_modified.timestamp_millis();
                found.push(Listed { name: name.to_owned(), modified_ms });
            }
            if found.len() / 2 > limit {
                found.sort_unstable();
                found.truncate(limit);
            }
        }
        found.sort_unstable();
        found.truncate(limit);
        Ok(found)
    }

    fn lists_in_pages(&self) -> bool {
        !client::is_directory(&self.location)
    }

    fn delete(&self, names: &[String]) -> Result {
        let paths: Vec<Path> = names.iter().map(|name| self.path(name)).collect::<Result<_>>()?;
        let deleted = self.client()?.delete_stream(futures::stream::iter(paths).map(Ok).boxed());
        let mut deleted = deleted.map(|result| match result {
            Err(object_store::Error::NotFound { .. }) => Ok(()),
            result => result.map(drop),
        });
        while self.run("delete from", "", deleted.try_next())?.is_some() {}
        Ok(())
    }

    fn keys(&self) -> Result<Keys> {
        let Some(path) = &self.location.key_file else { return Ok(Keys::default()) };
        let text = std::fs::read(path).map_err(|error| {
            Reason::InvalidSettings
                .error(format!("failed to read {path}: {error}; encryptionSecret needs age.key"))
        })?;
        let (text, mut cached) = (String::from_utf8_lossy(&text), lock(&self.keys));
        let (_, keys) = match &mut *cached {
            Some(cached) if cached.0 == text => cached,
            other => other.insert((text.to_string(), Keys::parse(&text)?)),
        };
        Ok(keys.clone())
    }
}
