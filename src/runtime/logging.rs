//! Sets up the operator's log: one line per event, as JSON or text.

use tracing::{Level, Subscriber};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

/// Shape of a line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, clap::ValueEnum)]
pub enum LogFormat {
    /// One JSON object per line.
    #[default]
    Json,
    /// Human-readable text.
    Text,
}

/// Starts logging to standard error. `level` is a filter of the tracing crate, for example `info`
/// or `holdfast=debug,info`.
///
/// # Errors
/// Tells what is wrong with `level`, or that logging has been started before.
pub fn start(format: LogFormat, level: &str) -> Result<(), String> {
    let filter =
        EnvFilter::try_new(level).map_err(|e| format!("invalid --log-level {level:?}: {e}"))?;
    let lines = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr);
    let started = match format {
        LogFormat::Json => {
            without_bodies(lines.json().flatten_event(true).with_current_span(false).finish())
                .try_init()
        }
        LogFormat::Text => without_bodies(lines.compact().finish()).try_init(),
    };
    started.map_err(|e| format!("failed to start logging: {e}"))
}

/// kube warns with the whole of a reply that it cannot read, which may be a Secret. The caller gets
/// the error too, and logs only that.
pub(crate) fn without_bodies(log: impl Subscriber + Send + Sync) -> impl Subscriber + Send + Sync {
    log.with(filter_fn(|line| {
        line.target() != "kube_client::client" || *line.level() != Level::WARN
    }))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use k8s_openapi::api::core::v1::Secret;
    use kube::client::Body;
    use tracing::instrument::WithSubscriber;

    use super::*;

    #[tokio::test]
    async fn a_secret_that_cannot_be_read_stays_out_of_the_log() {
        let reply = |_| async {
            let body = Body::from(br#"{"data": {"password": "hunter2!"}}"#.to_vec());
            Ok::<_, std::io::Error>(hyper::Response::new(body))
        };
        let client = kube::Client::new(tower::service_fn(reply), "default");
        let secrets = kube::Api::<Secret>::default_namespaced(client);
        for is_filtered in [false, true] {
            let file = tempfile::NamedTempFile::new().unwrap();
            let writer = Arc::new(file.reopen().unwrap());
            let log = tracing_subscriber::fmt().with_writer(writer).finish();
            let log: tracing::Dispatch =
                if is_filtered { without_bodies(log).into() } else { log.into() };
            let error = secrets.get("s").with_subscriber(log).await.unwrap_err();
            assert!(!error.to_string().contains("hunter2"), "{error}");
            let text = std::fs::read_to_string(file.path()).unwrap();
            assert_eq!(text.contains("hunter2"), !is_filtered, "{text}");
        }
    }
}
