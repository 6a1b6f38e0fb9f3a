//! A blocking [`Store`] on top of `object_store`, with timeouts and errors fit for a status.

use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::{StreamExt, TryStreamExt};
use holdfast_wire::backup_agent::Location;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use tokio::runtime::Runtime;

use super::Store;
use super::client::{self, Credentials};
use crate::error::{Error, Reason, Result, lock};

/// For one request with its retries. A directory on a network volume has no other timeout.
const TIMEOUT: Duration = Duration::from_secs(90);

pub(crate) struct Bucket {
    location: Location,
    /// Empty, or a directory and a slash.
    prefix: String,
    runtime: Runtime,
    client: Mutex<(Credentials, Option<Arc<dyn ObjectStore>>)>,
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
            client: Mutex::default(),
        })
    }

    pub(crate) fn within(self, directory: &str) -> Self {
        Self { prefix: format!("{directory}/"), ..self }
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

    /// The client for the current credentials, which Kubernetes replaces when their Secret changes.
    fn client(&self) -> Result<Arc<dyn ObjectStore>> {
        let credentials = client::read_credentials(&self.location)?;
        let mut cached = lock(&self.client);
        if let Some(client) = cached.1.clone().filter(|_| cached.0 == credentials) {
            return Ok(client);
        }
        let client = client::build(&self.location, &credentials)
            .map_err(|error| error.reason.error(redact(&error.message, &credentials)))?;
        *cached = (credentials, Some(Arc::clone(&client)));
        Ok(client)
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
            (self.location.url.trim_end_matches('/'), redact(&message, &lock(&self.client).0));
        reason.fail(format!("failed to {verb} {url}/{}{name}: {why}", self.prefix))
    }
}

/// The errors of a listing have their HTTP status only in their text.
fn explain(error: &object_store::Error, is_read: bool) -> Error {
    let text = error.to_string();
    let has = |words: &[&str]| words.iter().any(|word| text.contains(word));
    // The rest of a response can repeat parts of the credentials.
    let code = text.split_once("<Code>").and_then(|(_, rest)| rest.split_once('<'));
    let code = code.map(|(code, _)| format!(" ({code})")).unwrap_or_default();
    if has(&["403 Forbidden", "401 Unauthorized", "Permission denied"]) {
        Reason::AccessDenied
            .error(format!("access denied{code}; check the credentials and their permissions"))
    } else if has(&["NoSuchBucket", "ContainerNotFound"]) || !is_read && has(&["404 Not Found"]) {
        Reason::BucketNotFound.error("the bucket does not exist; create it, or correct url")
    } else if matches!(error, object_store::Error::NotFound { .. }) {
        Reason::MissingObject.error("it does not exist")
    } else {
        let causes =
            std::iter::successors(std::error::Error::source(error), |cause| cause.source());
        let cause = causes.last().map_or(text.clone(), ToString::to_string);
        Reason::StoreUnavailable
            .error(format!("{}{code}", cause.split('<').next().unwrap_or_default()))
    }
}

/// Removes the Secret's values, and the queries of URLs, which can have tokens.
fn redact(text: &str, credentials: &Credentials) -> String {
    let secrets = credentials.values().filter(|value| value.len() > 5);
    let text = secrets.fold(text.to_owned(), |text, value| text.replace(value, "***"));
    text.split_whitespace().filter_map(|word| word.split('?').next()).collect::<Vec<_>>().join(" ")
}

impl Store for Bucket {
    fn put(&self, name: &str, bytes: Vec<u8>) -> Result {
        self.run("write", name, self.client()?.put(&self.path(name)?, bytes.into())).map(drop)
    }

    fn get(&self, name: &str) -> Result<Option<Vec<u8>>> {
        let (client, path) = (self.client()?, self.path(name)?);
        match self.run("read", name, async { client.get(&path).await?.bytes().await }) {
            Err(error) if error.reason == Reason::MissingObject => Ok(None),
            result => Ok(Some(result?.into())),
        }
    }

    fn list(&self, directory: &str, visit: &mut dyn FnMut(&str, i64)) -> Result {
        let (client, path) = (self.client()?, self.path(directory)?);
        let mut objects = self.run("list", directory, async { Ok(client.list(Some(&path))) })?;
        while let Some(object) = self.run("list", directory, objects.try_next())? {
            let name = object.location.as_ref().strip_prefix(&self.prefix).unwrap_or_default();
            visit(name, object.last_modified.timestamp_millis());
        }
        Ok(())
    }

    fn delete(&self, names: &[String]) -> Result {
        let paths: Vec<Path> = names.iter().map(|name| self.path(name)).collect::<Result<_>>()?;
        let mut deleted =
            self.client()?.delete_stream(futures::stream::iter(paths).map(Ok).boxed());
        while self.run("delete from", "", deleted.try_next())?.is_some() {}
        Ok(())
    }
}
