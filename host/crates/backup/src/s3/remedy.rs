//! Explains `object_store` errors to operators. The server's response is available only as error text.

use super::answer::{EXPIRED, element};
use super::transport::NO_RESPONSE;

/// The codes for a KMS key that is disabled, pending deletion or deleted.
const KMS_KEY_UNAVAILABLE: [&str; 3] = [
    "KMS.DisabledException",
    "KMS.KMSInvalidStateException",
    "KMS.NotFoundException",
];

/// A server error that the repository handles specially.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Refusal {
    NoBucket,
    Denied,
    Archived,
    KeyGone,
    Full,
}

impl Refusal {
    pub(crate) fn of(error: &object_store::Error) -> Option<Self> {
        let error_text = error.to_string();
        match element(&error_text, "Code") {
            Some("NoSuchBucket") => Some(Self::NoBucket),
            Some("AccessDenied") => Some(Self::Denied),
            Some("InvalidObjectState") => Some(Self::Archived),
            Some(code) if KMS_KEY_UNAVAILABLE.contains(&code) => Some(Self::KeyGone),
            Some("QuotaExceeded" | "XMinioAdminBucketQuotaExceeded") => Some(Self::Full),
            _ => error_text
                .contains("status code: 507")
                .then_some(Self::Full),
        }
    }
}

/// Returns whether a deletion failed only because the file was already deleted, as happens on a retry.
pub(crate) fn is_already_deleted(error: &object_store::Error) -> bool {
    // AWS itself reports this case as a success.
    matches!(error, object_store::Error::NotFound { .. })
        && Refusal::of(error) != Some(Refusal::NoBucket)
}

/// Returns whether a bulk delete may have deleted only some of its files.
pub(crate) fn is_partial_delete(error: &object_store::Error) -> bool {
    // `classify` in the `answer` module maps per-file failures to `Precondition`.
    matches!(error, object_store::Error::Precondition { .. }) || is_already_deleted(error)
}

/// Extracts the cause from an error and adds a remedy. Omits the remaining text, because S3 and proxies may echo the
/// request, including its session token.
pub(crate) fn explain(error_text: &str) -> String {
    if let Some(code) = element(error_text, "Code") {
        return format!("the server returned {code}: {}", remedy(code, error_text));
    }
    if let Some((_, rest)) = error_text.split_once("non-2xx status code: ") {
        let status = rest.split(':').next().unwrap_or_default();
        let remedy = match status.get(..1) {
            Some("5") => "try again later, or see the log of the server or its proxy",
            _ => "check AWS_ENDPOINT_URL, and whether a proxy blocks the request",
        };
        return format!("the server returned {status}, without an S3 error code: {remedy}");
    }
    let http_text = error_text
        .rsplit("HTTP error: ")
        .next()
        .unwrap_or(error_text);
    match http_text.starts_with(NO_RESPONSE) {
        true => http_text.to_owned(),
        false => {
            let http_text = http_text.trim_start_matches("Generic S3 error: ");
            format!("{http_text}: check the AWS_* environment variables")
        }
    }
}

fn remedy(code: &str, error_text: &str) -> String {
    let remedy = match code {
        "AccessDenied" => {
            return format!(
                "the credentials need the permission {}",
                missing_permission(error_text)
            );
        }
        "NoSuchBucket" => "check the name, or create the bucket",
        "InvalidAccessKeyId" => "check AWS_ACCESS_KEY_ID",
        "SignatureDoesNotMatch" => "check AWS_SECRET_ACCESS_KEY",
        "InvalidToken" => "check AWS_SESSION_TOKEN",
        "AuthorizationHeaderMalformed" | "IllegalLocationConstraintException" => {
            "set AWS_REGION to the bucket's region"
        }
        "RequestTimeTooSkewed" => "correct the system clock",
        "InvalidObjectState" => {
            "the file is archived: restore it in S3, and exclude the backups from lifecycle rules"
        }
        "NotImplemented" if error_text.contains("performing POST ") => {
            "the server does not support bulk deletes, so set AWS_DISABLE_BULK_DELETE=true"
        }
        _ if KMS_KEY_UNAVAILABLE.contains(&code) => {
            "the KMS key is disabled or deleted: enable the key"
        }
        _ if EXPIRED.contains(&code) => "renew the credentials, including AWS_SESSION_TOKEN",
        _ => element(error_text, "Message").unwrap_or("see the server's log"),
    };
    remedy.to_owned()
}

/// Returns the missing permission as named by the server, which may be a KMS permission, or else as inferred from the
/// request.
fn missing_permission(error_text: &str) -> &str {
    let named = error_text.split_once("authorized to perform");
    let named =
        named.and_then(|(_, rest)| rest.trim_start_matches([':', ' ']).split([' ', '<']).next());
    let request = error_text.split(" - ").next().unwrap_or(error_text);
    let has_method = |method: &str| request.contains(&format!("performing {method} "));
    named.unwrap_or(if has_method("PUT") {
        "s3:PutObject"
    } else if has_method("POST") || has_method("DELETE") {
        "s3:DeleteObject"
    } else if request.contains("list-type=2") {
        "s3:ListBucket"
    } else {
        // Without `s3:ListBucket`, S3 reports a missing file as access denied.
        "s3:GetObject, and s3:ListBucket"
    })
}
