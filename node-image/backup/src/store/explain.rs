//! Turns an error of `object_store` into a reason, the store's own explanation and a remedy.
//!
//! The errors of a listing have their HTTP status only in their text, so all are read from there.

use super::client::Credentials;
use crate::error::{Error, Reason};

const STATUS: &str = "status code: ";
const FULL: [&str; 6] =
    ["No space left", "uota exceeded", "QuotaExceeded", "StorageFull", "cap exceeded", ": 507 "];

/// True if the store has rejected the form of a request, such as one of its headers.
pub(super) fn is_unsupported(error: &object_store::Error) -> bool {
    let text = error.to_string();
    matches!(error, object_store::Error::NotImplemented { .. })
        || ["400", "501"].iter().any(|code| text.contains(&format!("{STATUS}{code}")))
}

pub(super) fn explain(error: &object_store::Error, is_read: bool) -> Error {
    let (text, said) = (error.to_string(), answer(error));
    let has = |tokens: &[&str]| tokens.iter().any(|token| text.contains(token));
    if has(&FULL) {
        Reason::StoreFull.error(format!(
            "the store is full ({said}); enlarge it, shorten retention or delete a backup"
        ))
    } else if has(&["403 Forbidden", "401 Unauthorized", "Permission denied"]) {
        Reason::AccessDenied
            .error(format!("access denied ({said}); check the credentials and their permissions"))
    } else if has(&["NoSuchBucket", "ContainerNotFound"]) {
        Reason::BucketNotFound
            .error(format!("the bucket does not exist ({said}); create it, or correct url"))
    } else if is_read && matches!(error, object_store::Error::NotFound { .. }) {
        Reason::MissingObject.error("it does not exist")
    } else if has(&["404 Not Found"]) {
        // An ingress answers so while the store behind it restarts.
        Reason::StoreUnavailable.error(format!("{said}; if this lasts, check endpoint and url"))
    } else {
        Reason::StoreUnavailable.error(said)
    }
}

/// The innermost cause. Of an XML response, only the code and the message are taken, because the
/// rest can repeat parts of the credentials.
fn answer(error: &object_store::Error) -> String {
    let causes = std::iter::successors(Some(error as &dyn std::error::Error), |one| one.source());
    let cause = causes.last().map_or_default(ToString::to_string);
    let cause = cause.split_once(STATUS).map_or(&*cause, |(_, rest)| rest);
    let element = |name| Some(cause.split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
    let start = cause.split('<').next().unwrap_or_default().trim_end_matches([':', ' ', '\n']);
    let details = ["Code", "Message", "title"].into_iter().filter_map(element);
    let all: Vec<&str> = std::iter::once(start).chain(details).collect();
    all.join(": ").trim_end_matches('.').to_owned()
}

/// Removes the Secret's values, and the queries of URLs, which can have tokens.
pub(super) fn redact(text: &str, credentials: &Credentials) -> String {
    let secrets = credentials.values().filter(|value| value.len() > 5);
    let text = secrets.fold(text.to_owned(), |text, value| text.replace(value, "***"));
    text.split_whitespace()
        .filter_map(|token| token.split('?').next())
        .collect::<Vec<_>>()
        .join(" ")
}
