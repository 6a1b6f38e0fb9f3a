//! Leaves alone the names that foreign objects have (ADR 33).
//!
//! The watches do not show such objects. So a free name is a precondition of each step that creates
//! an object, as a uid is of a deletion, and the act stage checks it.

use super::{Plan, Step, WaitingFor};
use crate::facts::Observed;
use crate::resources::Kind;

/// The name of an object that the cluster needs and may not create.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TakenName {
    /// Kind of the object.
    pub kind: Kind,
    /// Its name.
    pub name: String,
    /// Who owns it, or why that is unknown.
    pub why: String,
    /// False when the lookup failed.
    pub is_certain: bool,
}

impl Plan {
    /// Turns the writes to these names into waits. A new cluster gets no pods during a conflict,
    /// because they would run with a foreign ConfigMap, Secret or ServiceAccount.
    pub fn skip_taken_names(&mut self, taken: &[TakenName], cluster: &str, observed: &Observed) {
        if taken.is_empty() {
            return;
        }
        let is_taken = |kind: Kind, name: &str| {
            let has_pods = matches!(kind, Kind::StatefulSet | Kind::Deployment);
            taken.iter().any(|taken| {
                (taken.kind, &*taken.name) == (kind, name)
                    || has_pods && observed.stateful_sets.is_empty()
            })
        };
        self.steps.retain(|step| match step {
            Step::Apply(object) => !is_taken(object.kind, &object.name),
            Step::CreateSecret(purpose) => !is_taken(Kind::Secret, &purpose.secret_name(cluster)),
            // An existing Secret must still follow the password.
            Step::ApplyConnection(secret) => {
                let is_in_it = |name| name == cluster || observed.stateful_sets.is_empty();
                observed.object(Kind::Secret, &secret.object.name).is_some()
                    || !taken.iter().any(|it| it.kind == Kind::Service && is_in_it(&*it.name))
            }
            _ => true,
        });
        for TakenName { kind, name, why, is_certain } in taken {
            let reason =
                if *is_certain { WaitingFor::NameConflict } else { WaitingFor::NameLookup };
            self.wait(reason, &format!("{} {name}", kind.as_str()), why.clone());
        }
        self.waiting_on.sort();
    }
}
