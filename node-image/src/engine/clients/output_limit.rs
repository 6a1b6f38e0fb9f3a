//! Enforces `client-output-buffer-limit`.

use super::ClientId;
use crate::engine::core::Core;

/// Bytes that a client may send before it is authenticated.
pub(crate) const UNAUTHENTICATED_BYTES_MAX: usize = 16 * 1024;

/// Disconnects a client whose pending output exceeds its limit.
pub(crate) fn check_output_size(core: &mut Core, id: ClientId) {
    let now_ms = core.now_ms;
    let (is_open, denies) = (core.acl.is_open(), core.clients.denies_unauthenticated_output);
    let Some(client) = core.clients.get_mut(id) else { return };
    if client.close_now || client.kind.is_own() {
        return;
    }
    let waiting = client.output.len();
    if waiting == 0 {
        client.soft_limit_since_ms = None;
        return;
    }
    let (hard, soft, seconds) = if client.authenticated || is_open {
        core.config.output_limit(client.output_class())
    } else {
        let allowed = if denies { 1 } else { UNAUTHENTICATED_BYTES_MAX };
        (allowed + client.owed_bytes, 0, 0)
    };
    let over_soft = soft > 0 && waiting > soft;
    let since = match (over_soft, client.soft_limit_since_ms) {
        (false, _) => None,
        (true, None) => Some(now_ms),
        (true, since) => since,
    };
    client.soft_limit_since_ms = since;
    let too_long = since.is_some_and(|since| now_ms - since > seconds as i64 * 1000);
    if (hard > 0 && waiting > hard) || too_long {
        core.cut_for_output(id, waiting);
    }
}
