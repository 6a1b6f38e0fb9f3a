//! Gives the Sentinel thread a copy of the users, so that it authenticates while a command runs.

use std::sync::Arc;

use super::Acl;
use crate::engine::core::Core;
use crate::messages::shared::sentinel::Login;

/// Publishes the users in force. `SENTINEL FAILOVER` needs the permission of `CLUSTER FAILOVER`.
pub(super) fn publish(core: &Core) {
    let login = (core.config.sentinel_port() != 0).then(|| {
        let acl = Acl {
            users: core.acl.users.clone(),
            default: Arc::clone(&core.acl.default),
            log: super::AclLog::default(),
            password: None,
            mounted: core.acl.mounted.clone(),
        };
        let failover = core.commands.find_full_name("cluster|failover");
        let login: Login = Box::new(move |name, password| {
            let user = acl.authenticate(name, password)?;
            Some(failover.is_some_and(|it| user.check(0, it, &[b"cluster", b"failover"]).is_ok()))
        });
        Arc::new(login)
    });
    let (is_on, state) = (login.is_some(), &core.shared.sentinel);
    if state.login.swap(login).is_some() != is_on
        && let Some(Err(error)) = state.waker.get().map(mio::Waker::wake)
    {
        tracing::warn!("failed to wake the Sentinel thread: {error}");
    }
}
