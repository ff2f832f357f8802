//! Classifies every failed S3 request: it is the credentials, the address, the bucket, a permission or an outage.

use std::fmt;

use aws_sdk_s3::config::interceptors::InterceptorContext;
use aws_sdk_s3::config::retry::{ClassifyRetry, RetryAction};
use aws_sdk_s3::error::{DisplayErrorContext, ProvideErrorMetadata, SdkError};
use quorate_advice::Flag;
use quorate_advice::text::printable;
use quorate_net::find_cause;

use super::bucket::S3Store;
use super::connector;
use super::credentials::NoCredentials;
use crate::error::{BackupError, StoreCause, StoreFault};
use crate::store::snapshot_store::RequiredSetting;
use crate::system::http::root_cause;

/// The log target of the SDK's own messages, at the level debug.
pub const DETAILS: &str = "quorate_backup::sdk";

const MOVED_PERMANENTLY: u16 = 301;
const UNAUTHORIZED: u16 = 401;
pub(super) const FORBIDDEN: u16 = 403;
const PROXY_AUTHENTICATION_REQUIRED: u16 = 407;
const REQUEST_TIMEOUT: u16 = 408;
const TOO_MANY_REQUESTS: u16 = 429;
/// The status for a request that the store does not support.
const NOT_IMPLEMENTED: u16 = 501;

/// The statuses that a repeated request would get again. Any other may be transient, unless its error code says otherwise.
const PERMANENT_STATUSES: [u16; 10] = [301, 401, 403, 404, 405, 411, 412, 413, 416, 501];
/// The codes of that kind among those that come with status 400 or 409, and have no [`StoreCause`].
const PERMANENT_CODES: [&str; 14] = [
    "AccessDenied",
    "AuthorizationHeaderMalformed",
    "BadDigest",
    "EntityTooLarge",
    "EntityTooSmall",
    "InvalidArgument",
    "InvalidDigest",
    "InvalidEncryptionAlgorithmError",
    "InvalidPart",
    "InvalidPartOrder",
    "InvalidRequest",
    "KeyTooLongError",
    "MalformedXML",
    "NotImplemented",
];

/// The error codes for a bucket in the path, of Alibaba OSS, Tencent COS and Huawei OBS.
const NO_PATH_STYLE: [&str; 3] =
    ["SecondLevelDomainForbidden", "PathStyleDomainForbidden", "VirtualHostDomainRequired"];
/// The last two are those of Versity and Google Cloud Storage.
const REJECTED_KEYS: [&str; 6] = [
    "InvalidAccessKeyId",
    "SignatureDoesNotMatch",
    "InvalidToken",
    "InvalidTokenId",
    "XAdminUserNotFound",
    "InvalidSecurity",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    List,
    ListVersions,
    ListUploads,
    Stat,
    Read,
    ReadLock,
    Write,
    BeginUpload,
    UploadPart(i32),
    CompleteUpload,
    AbortUpload,
    Delete,
}

impl Action {
    fn permission(self) -> &'static str {
        match self {
            Self::List => "s3:ListBucket",
            Self::ListVersions => "s3:ListBucketVersions",
            Self::ListUploads => "s3:ListBucketMultipartUploads",
            Self::Stat | Self::Read => "s3:GetObject",
            Self::ReadLock => "s3:GetObjectRetention",
            Self::Write | Self::BeginUpload | Self::UploadPart(_) | Self::CompleteUpload => {
                "s3:PutObject"
            }
            Self::AbortUpload => "s3:AbortMultipartUpload",
            Self::Delete => "s3:DeleteObject",
        }
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::List => "list",
            Self::ListVersions => "list versions",
            Self::ListUploads => "list unfinished uploads",
            Self::Stat => "stat",
            Self::Read => "read",
            Self::ReadLock => "read a lock",
            Self::Write => "write",
            Self::BeginUpload => "begin upload",
            Self::UploadPart(number) => return write!(f, "upload part {number}"),
            Self::CompleteUpload => "complete upload",
            Self::AbortUpload => "abort an unfinished upload",
            Self::Delete => "delete",
        })
    }
}

/// A failed write, with the S3 error code that decides whether another kind of request is tried.
pub(super) struct WriteError {
    pub error: BackupError,
    pub code: Option<String>,
    /// See [`is_declined`].
    pub is_declined: bool,
}

impl WriteError {
    pub fn has_code(&self, code: &str) -> bool {
        self.code.as_deref() == Some(code)
    }
}

impl From<BackupError> for WriteError {
    fn from(error: BackupError) -> Self {
        Self { error, code: None, is_declined: false }
    }
}

impl From<WriteError> for BackupError {
    fn from(failed: WriteError) -> Self {
        failed.error
    }
}

/// An error response.
struct Rejection<'a> {
    status: u16,
    code: Option<&'a str>,
    message: Option<&'a str>,
    required: Option<RequiredSetting>,
}

struct Classified {
    what: String,
    cause: Option<StoreCause>,
    retryable: bool,
}

impl S3Store {
    pub(super) fn error<E>(&self, action: Action, error: &SdkError<E>) -> BackupError
    where
        E: ProvideErrorMetadata + std::error::Error + 'static,
    {
        let details = Vec::from_iter(quorate_net::causes(error).map(ToString::to_string));
        tracing::debug!(target: DETAILS, "{action}: {}", details.join(": "));
        let Classified { mut what, cause, retryable } = self.classify(action, error);
        let is_about_keys = cause.is_some_and(|cause| {
            matches!(cause.fault(), StoreFault::Credentials | StoreFault::Permission)
        });
        if let Some(reason) = self.options.unused_keys.as_ref().filter(|_| is_about_keys) {
            what = format!("{what}; {reason}");
        }
        let what = printable(format!("{action}: {what}").as_bytes());
        BackupError::Store { store: self.url(), what, retryable, cause }
    }

    pub(super) fn write_error<E>(&self, action: Action, error: &SdkError<E>) -> WriteError
    where
        E: ProvideErrorMetadata + std::error::Error + 'static,
    {
        let code = error.code().map(str::to_owned);
        WriteError { error: self.error(action, error), code, is_declined: is_declined(error) }
    }

    fn classify<E>(&self, action: Action, error: &SdkError<E>) -> Classified
    where
        E: ProvideErrorMetadata + std::error::Error + 'static,
    {
        let server = &self.names.server;
        let outage = |what, cause| Classified { what, cause, retryable: true };
        if let Some(NoCredentials { cause, what }) = find_cause(error) {
            // An instance's metadata service may be down only briefly.
            let retryable = *cause != StoreCause::SignInProfile;
            return Classified { what: what.clone(), cause: Some(*cause), retryable };
        }
        match error {
            SdkError::ServiceError(service) => self.classify_rejection(
                action,
                &Rejection {
                    status: service.raw().status().as_u16(),
                    code: service.err().code(),
                    message: service.err().message().filter(|text| !text.is_empty()),
                    required: required_setting(error),
                },
            ),
            SdkError::TimeoutError(_) => {
                outage(format!("no response from {server} within --store-timeout"), None)
            }
            // The SDK gives up on the credentials by itself.
            _ if DisplayErrorContext(error).to_string().contains("identity resolver timed out") => {
                let what = "no S3 credentials were found in time".to_owned();
                outage(what, Some(StoreCause::NoCredentials))
            }
            // A rejected certificate is retryable too. It must not pass for an unreadable backup, or for a missing feature.
            SdkError::DispatchFailure(_) | SdkError::ResponseError(_) => outage(
                format!("cannot reach {server}: {}", root_cause(error)),
                connector::cause_of(error),
            ),
            SdkError::ConstructionFailure(_) => {
                Classified { what: root_cause(error), cause: None, retryable: false }
            }
            _ => outage(root_cause(error), None),
        }
    }

    fn classify_rejection(&self, action: Action, rejection: &Rejection<'_>) -> Classified {
        let Rejection { status, code, message, required } = rejection;
        let (server, credentials) = (&self.names.server, &self.names.credentials);
        let cause = rejection.cause(action, self.lock().is_some());
        let is_busy = is_busy(*status, *code);
        // The store's message can name a policy or a KMS key. For the other causes, it only repeats ours.
        let (summary, message) = match cause {
            Some(StoreCause::KeysRejected) => (format!("{server} rejects {credentials}: "), None),
            Some(StoreCause::KeysExpired) => (format!("{credentials} has expired: "), None),
            Some(StoreCause::NoBucket) => {
                (format!("{server} has no bucket {}: ", self.bucket), None)
            }
            Some(StoreCause::Denied(_)) => (format!("{credentials} lacks permission: "), *message),
            Some(StoreCause::NotS3) => (format!("{server} is not an S3 endpoint: "), *message),
            _ if is_busy => (format!("{server} is failing: "), *message),
            _ => (String::new(), *message),
        };
        let response = match (code, message) {
            (Some(code), Some(message)) => format!("{code}: {message}"),
            (Some(text), None) => (*text).to_owned(),
            (None, Some(text)) => text.to_owned(),
            // The response to a HEAD request has no body.
            (None, None) if *status == FORBIDDEN => "access denied".to_owned(),
            (None, None) => "unexpected response".to_owned(),
        };
        let advice = required.as_ref().map(|RequiredSetting { flag, value, reason }| {
            format!("; {reason}, so pass {flag} {value}")
        });
        Classified {
            what: format!("{summary}{response} (HTTP {status}){}", advice.unwrap_or_default()),
            cause,
            retryable: !rejection.is_permanent(cause),
        }
    }
}

/// Whether the response says that the store is overloaded or failing, or has timed out.
fn is_busy(status: u16, code: Option<&str>) -> bool {
    (status >= 500 && status != NOT_IMPLEMENTED)
        || [REQUEST_TIMEOUT, TOO_MANY_REQUESTS].contains(&status)
        || code == Some("RequestTimeout")
}

/// Whether a store that is not busy has answered with an error. Providers decline a feature that they lack with all
/// kinds of codes, so a request for an optional feature cannot wait for a permanent error.
pub(super) fn is_declined<E: ProvideErrorMetadata>(error: &SdkError<E>) -> bool {
    let SdkError::ServiceError(service) = error else { return false };
    !is_busy(service.raw().status().as_u16(), service.err().code())
}

/// Makes the SDK repeat a request after HTTP 408 or 429. By default, it does so only for some error codes in the body.
#[derive(Debug)]
pub(super) struct RetryWhenBusy;

impl ClassifyRetry for RetryWhenBusy {
    fn classify_retry(&self, context: &InterceptorContext) -> RetryAction {
        match context.response().map(|response| response.status().as_u16()) {
            Some(REQUEST_TIMEOUT) => RetryAction::transient_error(),
            Some(TOO_MANY_REQUESTS) => RetryAction::throttling_error(),
            _ => RetryAction::NoActionIndicated,
        }
    }

    fn name(&self) -> &'static str {
        "HTTP 408 and 429"
    }
}

impl Rejection<'_> {
    fn is_permanent(&self, cause: Option<StoreCause>) -> bool {
        if is_busy(self.status, self.code) {
            return cause == Some(StoreCause::Archived);
        }
        cause.is_some()
            || PERMANENT_STATUSES.contains(&self.status)
            || self.code.is_some_and(|code| PERMANENT_CODES.contains(&code))
    }

    fn cause(&self, action: Action, sends_locks: bool) -> Option<StoreCause> {
        if self.required.is_some() || self.status == MOVED_PERMANENTLY {
            return Some(StoreCause::Addressing);
        }
        let by_code = match self.code.unwrap_or_default() {
            code if REJECTED_KEYS.contains(&code) => Some(StoreCause::KeysRejected),
            "ExpiredToken" | "TokenRefreshRequired" => Some(StoreCause::KeysExpired),
            "RequestTimeTooSkewed" => Some(StoreCause::ClockSkew),
            "NoSuchBucket" | "InvalidBucketName" => Some(StoreCause::NoBucket),
            "InvalidObjectState" => Some(StoreCause::Archived),
            "MaxVersionsExceeded" => Some(StoreCause::VersionLimit),
            _ => None,
        };
        by_code.or_else(|| self.cause_in_words(sends_locks)).or(match self.status {
            UNAUTHORIZED if self.code.is_some() => Some(StoreCause::KeysRejected),
            PROXY_AUTHENTICATION_REQUIRED => Some(StoreCause::Proxy),
            FORBIDDEN if self.code.is_some() || action != Action::List => {
                Some(StoreCause::Denied(action.permission()))
            }
            // Every store names its error in the response to a listing.
            ..500 if self.code.is_none() && action == Action::List => {
                (!is_busy(self.status, self.code)).then_some(StoreCause::NotS3)
            }
            _ => None,
        })
    }

    /// Providers have no common error codes for these failures, so their messages are searched too.
    fn cause_in_words(&self, sends_locks: bool) -> Option<StoreCause> {
        let response = [self.code, self.message].map(Option::unwrap_or_default).concat();
        let response = response.to_ascii_lowercase().replace(' ', "");
        let has = |words: &[&str]| words.iter().any(|word| response.contains(word));
        if has(&["checksum"]) && !has(&["mismatch", "notmatch", "baddigest", "invaliddigest"]) {
            return Some(StoreCause::NoChecksums);
        }
        if sends_locks && has(&["objectlock"]) && !has(&["accessdenied", "protected"]) {
            return Some(StoreCause::NoObjectLock);
        }
        // MinIO's console answers in S3's format.
        if has(&["mustbemadetoapiport"]) {
            return Some(StoreCause::NotS3);
        }
        let is_full = has(&["storagefull", "quotaexceeded", "insufficientstorage", "nospaceleft"]);
        is_full.then_some(StoreCause::Full)
    }
}

pub(super) fn bucket_in_host_name() -> RequiredSetting {
    let reason = "the store needs the bucket in the host name";
    RequiredSetting { flag: Flag::S3PathStyle, value: "false".into(), reason }
}

/// The setting that an error response asks for.
pub(super) fn required_setting<E: ProvideErrorMetadata>(
    error: &SdkError<E>,
) -> Option<RequiredSetting> {
    let (response, code) = (error.raw_response()?, error.code());
    if code.is_some_and(|code| NO_PATH_STYLE.contains(&code)) {
        return Some(bucket_in_host_name());
    }
    if response.status().as_u16() != MOVED_PERMANENTLY
        && code != Some("AuthorizationHeaderMalformed")
    {
        return None;
    }
    // Some stores name the region only in the message: "the region is wrong; expecting 'eu-west-1'".
    let in_message = || error.message()?.split_once("expecting ")?.1.split(['\'', '"']).nth(1);
    let region = response.headers().get("x-amz-bucket-region").or_else(in_message)?;
    let is_name = region.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_'));
    (is_name && !region.is_empty()).then(|| RequiredSetting {
        flag: Flag::S3Region,
        value: region.to_owned(),
        reason: "the bucket is in another region",
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_errors_are_permanent() {
        let is_permanent = |(status, code)| {
            let rejection = Rejection { status, code, message: None, required: None };
            rejection.is_permanent(rejection.cause(Action::Read, false))
        };
        let known =
            [(403, None), (404, Some("NoSuchKey")), (400, Some("ExpiredToken")), (501, None)];
        assert_eq!(known.map(is_permanent), [true; 4]);
        let others = [(408, None), (400, Some("RequestTimeout")), (400, Some("New")), (499, None)];
        assert_eq!(others.map(is_permanent), [false; 4]);
    }
}
