//! Which deeds of the audit trail remove a tenant.

use coracle_driver::directory::Deed;

/// Whether a deed has removed this tenant for certain.
pub(super) fn has_removed_tenant(deed: &Deed, tenant: &str) -> bool {
    deed.outcome.as_deref() == Some("") && is_removal_of_tenant(deed, tenant)
}

/// Whether a deed was to remove this tenant, whatever came of it.
pub(crate) fn is_removal_of_tenant(deed: &Deed, tenant: &str) -> bool {
    deed.operation == "removeTenant"
        && spells(deed.target.rsplit('/').next().unwrap_or_default(), tenant)
}

/// Whether a part of a path is this name, with or without escapes.
fn spells(part: &str, name: &str) -> bool {
    let rest = name.bytes().try_fold(part, |rest, byte| {
        rest.strip_prefix(char::from(byte)).or_else(|| {
            let (escape, rest) = rest.split_at_checked(3)?;
            escape
                .eq_ignore_ascii_case(&format!("%{byte:02x}"))
                .then_some(rest)
        })
    });
    rest == Some("")
}
