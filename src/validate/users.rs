//! Checks `spec.auth.users`.

use super::Faults;
use crate::api::User;

pub(crate) fn is_user_name(name: &str) -> bool {
    !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c))
}

/// Checks the users. Passwords may come only from Secrets. The nodes validate the other ACL rules.
pub(super) fn check_users(users: &[User], faults: &mut Faults) {
    for (at, user) in users.iter().enumerate() {
        let path = format!("spec.auth.users[{at}]");
        if !is_user_name(&user.name) {
            faults.add(
                format!("{path}.name"),
                "must contain only letters, digits, dots, dashes and underscores",
            );
        } else if user.name == "default" {
            faults.add(
                format!("{path}.name"),
                "must not be default; configure that user in spec.auth.defaultUser",
            );
        } else if users.iter().take(at).any(|other| other.name == user.name) {
            faults.add(format!("{path}.name"), format!("duplicate user name {:?}", user.name));
        }
        let is_password = |rule: &str| {
            rule.starts_with(['>', '<', '#', '!'])
                || ["nopass", "resetpass", "reset"]
                    .iter()
                    .any(|keyword| rule.eq_ignore_ascii_case(keyword))
        };
        if user.rules.chars().any(char::is_control) {
            faults.add(format!("{path}.rules"), "must be on one line");
        } else if let Some(rule) = user.rules.split_whitespace().find(|rule| is_password(rule)) {
            // The rest of the rule may be a password, so it is not echoed.
            let rule: String = rule.chars().take(1).collect();
            let why = format!(
                "the rule that starts with {rule:?} changes passwords; use passwordSecretRefs \
                 instead"
            );
            faults.add(format!("{path}.rules"), why);
        }
    }
}
