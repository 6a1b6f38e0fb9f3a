//! Moves a RedisUser's passwords through their stages. The nodes accept all three.
//!
//! ```text
//!   next ──on every node, then seen in the Secret──> current ──> previous ──overlap──> gone
//! ```

use crate::api::RedisUser;
use crate::facts::{Observed, UserFacts, UserSecret};
use crate::plan::passwords::EXPIRY_STEP_MS;
use crate::resources::accounts::{Account, Password, password_in};

const OVERLAP_SECONDS: u32 = 3600;

/// A further rotation waits, because no overlap may be shortened.
pub(super) const PREVIOUS_MAX: usize = 4;

pub(super) fn expire(account: &mut Account, user: &RedisUser, now_ms: i64) {
    let overlap_ms =
        i64::from(user.spec.rotation.overlap_seconds.unwrap_or(OVERLAP_SECONDS)) * 1000;
    account.previous.retain(|one| overlap_ms > 0 && now_ms - overlap_ms < one.since_ms);
}

/// `due_ms` is the last scheduled time.
pub(super) fn advance(
    account: &mut Account,
    user: &RedisUser,
    secret: &UserSecret,
    due_ms: Option<i64>,
    Observed { users, at_ms, .. }: &Observed,
) {
    let since_ms = (at_ms / EXPIRY_STEP_MS + 1) * EXPIRY_STEP_MS;
    let served = user.status.as_ref().and_then(|status| status.rotation_request).unwrap_or(0);
    let digest = |version| users.digest(user.id(), version);
    // The account was lost, or a late write has set it back.
    let is_unrecorded = |shown: &Password| {
        account.current.as_ref().is_none_or(|current| {
            current.version < shown.version && digest(shown.version) == Some(&shown.digest)
        })
    };
    let unrecorded = password_in(secret.live()).filter(is_unrecorded);
    let published = account.next.take_if(|next| is_shown(Some(next), secret));
    if let Some(new) = published.or(unrecorded.map(|it| Password { request: served, ..it })) {
        let old = account.current.replace(Password { since_ms, ..new });
        account.previous.extend(old.map(|old| Password { since_ms, ..old }));
        account.next = None;
    }
    // The control password has changed.
    account.next.take_if(|next| digest(next.version).is_some_and(|now| *now != next.digest));
    let current = account.current.as_ref();
    let request = user.spec.rotation.request.unwrap_or(0);
    let request = request.max(current.map_or(served, |one| one.request));
    let is_due = !is_known(account, secret, users)
        || current.is_some_and(|one| request > one.request || due_ms > Some(one.since_ms));
    let may_begin = account.next.is_none()
        && account.previous.len() < PREVIOUS_MAX
        && *secret != UserSecret::Foreign;
    if is_due && may_begin {
        let version = account.next_version(user);
        account.next = digest(version).cloned().map(|digest| Password {
            version,
            digest,
            request,
            since_ms: 0,
        });
    }
}

pub(super) fn is_shown(password: Option<&Password>, secret: &UserSecret) -> bool {
    let both = password.zip(password_in(secret.live()));
    both.is_some_and(|(one, shown)| one.version == shown.version && one.digest == shown.digest)
}

/// Whether the operator can read or derive the current password.
pub(super) fn is_known(account: &Account, secret: &UserSecret, users: &UserFacts) -> bool {
    account.current.as_ref().is_some_and(|one| {
        is_shown(Some(one), secret) || users.digest(&account.uid, one.version) == Some(&one.digest)
    })
}
