//! The place of a built-in user among the tenants (decisions/tenants.md#a-tenant-is-a-prefix).

use std::sync::Arc;

use model::access::Grant;

/// The tenant of a built-in user, or its mark as a user of the platform.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    pub(crate) tenant: Option<Arc<str>>,
    pub(crate) is_platform: bool,
}

impl Membership {
    /// Adds the membership to the result of a login. An ordinary user needs no grant.
    pub fn add_to(&self, grant: &mut Option<Arc<Grant>>) {
        if *self != Membership::default() {
            let grant = Arc::make_mut(grant.get_or_insert_default());
            (grant.tenant, grant.is_platform) = (self.tenant.clone(), self.is_platform);
        }
    }
}
