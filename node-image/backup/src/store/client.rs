//! Builds the `object_store` client for a location and its credentials.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_wire::backup_agent::Location;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::local::LocalFileSystem;
use object_store::prefix::PrefixStore;
use object_store::{Certificate, ClientOptions, ObjectStore, RetryConfig};

use crate::error::{Error, Reason, Result};

/// The entries of the credentials' Secret.
pub(super) type Credentials = BTreeMap<String, String>;

const CA: &str = "ca.crt";
/// Entries of the Secret that say nothing about the identity.
const OTHER_ENTRIES: [&str; 5] = [CA, "age.key", "https_proxy", "http_proxy", "no_proxy"];
/// A pod gets its workload identity from these.
const NEVER_PROXIED: &str = "169.254.0.0/16,fd00:ec2::/32,metadata.google.internal";

pub(super) fn is_directory(location: &Location) -> bool {
    location.url.split_once("://").is_none_or(|(scheme, _)| scheme == "file")
}

pub(super) fn read_credentials(location: &Location) -> Result<Credentials> {
    let Some(directory) = &location.credentials_dir else { return Ok(Credentials::new()) };
    let files = std::fs::read_dir(directory).map_err(invalid)?.flatten();
    let entries = files.filter_map(|file| {
        let name = file.file_name().into_string().ok().filter(|name| !name.starts_with('.'))?;
        Some((name, std::fs::read_to_string(file.path()).ok()?.trim().to_owned()))
    });
    Ok(entries.collect())
}

fn invalid(error: impl std::fmt::Display) -> Error {
    Reason::InvalidSettings.error(format!("the store's settings are invalid: {error}"))
}

/// The entries that a provider knows. Without any, it would use the identity of the pod instead.
fn known<K: std::str::FromStr>(credentials: &Credentials, usual: &str) -> Result<Vec<(K, String)>> {
    let parse = |(name, value): (&String, &String)| {
        Some((name.to_ascii_lowercase().replace('-', "_").parse().ok()?, value.clone()))
    };
    let known: Vec<_> = credentials.iter().filter_map(parse).collect();
    let is_other = |name: &String| OTHER_ENTRIES.contains(&&*name.to_ascii_lowercase());
    if known.is_empty() && !credentials.keys().all(is_other) {
        return Err(invalid(format!("credentialsSecret has no known key; it needs {usual}")));
    }
    Ok(known)
}

fn options(location: &Location, credentials: &Credentials) -> Result<ClientOptions> {
    let own = credentials.get(CA).map_or("", String::as_str);
    let mut roots = Certificate::from_pem_bundle(own.as_bytes()).map_err(invalid)?;
    let public = webpki_root_certs::TLS_SERVER_ROOT_CERTS.iter();
    roots.extend(public.flat_map(|root| Certificate::from_der(root)));
    let is_plain = location.endpoint.as_ref().is_some_and(|url| url.starts_with("http://"));
    let mut options = ClientOptions::new().with_allow_http(is_plain);
    // Without an entry, the HTTP client takes these variables from the environment.
    let entry = |name: &str| credentials.get(name).or(credentials.get(&name.to_ascii_lowercase()));
    let own_proxy = entry("HTTP_PROXY").filter(|_| is_plain);
    if let Some(proxy) = own_proxy.or(entry("HTTPS_PROXY")).or(entry("HTTP_PROXY")) {
        let excluded = entry("NO_PROXY").map_or("", String::as_str);
        options = options
            .with_proxy_url(proxy)
            .with_proxy_excludes(format!("{NEVER_PROXIED},{excluded}"));
    }
    Ok(roots.into_iter().fold(options, ClientOptions::with_root_certificate))
}

pub(super) fn build(
    location: &Location,
    credentials: &Credentials,
    checksums: bool,
) -> Result<Arc<dyn ObjectStore>> {
    let (scheme, rest) = location.url.split_once("://").unwrap_or(("file", &location.url));
    if scheme == "file" {
        let directory = LocalFileSystem::new_with_prefix(rest).map_err(|_| {
            Reason::BucketNotFound.error(format!(
                "the directory {rest} does not exist; create it, or on Kubernetes set claimName"
            ))
        })?;
        return Ok(Arc::new(directory.with_fsync(true).with_automatic_cleanup(true)));
    }
    // It fails only if a provider is installed already.
    let _ = holdfast_pki::provider().install_default();
    let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
    let retry_timeout = Duration::from_secs(45);
    let retry = RetryConfig { max_retries: 5, retry_timeout, ..RetryConfig::default() };
    let (options, endpoint) = (options(location, credentials)?, location.endpoint.clone());
    if let Some(endpoint) = &endpoint {
        reqwest::Url::parse(endpoint).map_err(|error| invalid(format!("endpoint: {error}")))?;
    }
    let store: Box<dyn ObjectStore> = match scheme {
        "s3" => {
            let mut all = known(credentials, "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")?;
            all.extend(endpoint.map(|url| (AmazonS3ConfigKey::Endpoint, url)));
            all.extend(location.region.clone().map(|region| (AmazonS3ConfigKey::Region, region)));
            let mut builder = AmazonS3Builder::from_env().with_client_options(options);
            if checksums {
                builder = builder.with_checksum_algorithm(Checksum::SHA256);
            }
            let builder =
                all.into_iter().fold(builder, |b, (key, value)| b.with_config(key, value));
            Box::new(builder.with_bucket_name(bucket).with_retry(retry).build().map_err(invalid)?)
        }
        "gs" => {
            let all = known::<GoogleConfigKey>(credentials, "GOOGLE_SERVICE_ACCOUNT_KEY")?;
            let builder = GoogleCloudStorageBuilder::from_env().with_client_options(options);
            let builder =
                all.into_iter().fold(builder, |b, (key, value)| b.with_config(key, value));
            Box::new(builder.with_bucket_name(bucket).with_retry(retry).build().map_err(invalid)?)
        }
        "az" => {
            let mut all = known(credentials, "AZURE_STORAGE_ACCOUNT_NAME")?;
            all.extend(endpoint.map(|url| (AzureConfigKey::Endpoint, url)));
            let builder = MicrosoftAzureBuilder::from_env().with_client_options(options);
            let builder =
                all.into_iter().fold(builder, |b, (key, value)| b.with_config(key, value));
            Box::new(
                builder.with_container_name(bucket).with_retry(retry).build().map_err(invalid)?,
            )
        }
        _ => return Err(invalid("url must start with s3://, gs://, az:// or file://")),
    };
    Ok(Arc::new(PrefixStore::new(store, object_store::path::Path::parse(prefix).map_err(invalid)?)))
}
