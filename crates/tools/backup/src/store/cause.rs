//! Why a store has failed, and what to do about it.

/// What the operator has to look at.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreFault {
    Credentials,
    Address,
    Bucket,
    Permission,
    Outage,
}

/// A store error that has its own remedy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreCause {
    /// No flag, variable, profile or instance role supplies credentials.
    NoCredentials,
    /// The credentials would come from an AWS profile for SSO or `aws login`.
    SignInProfile,
    /// A role or a profile's program is configured, but fails.
    CredentialSource,
    KeysRejected,
    KeysExpired,
    /// The store rejects the time in the signature.
    ClockSkew,
    /// The store's host name does not resolve.
    Unresolved,
    /// The proxy cannot be reached, or opens no tunnel.
    Proxy,
    /// Another kind of server answers.
    NotS3,
    /// The endpoint starts with `https`, but its port has no TLS.
    NoTls,
    /// The endpoint, the region or the addressing style does not lead to the bucket.
    Addressing,
    CertificateUntrusted,
    CertificateExpired,
    CertificateName,
    /// It is rejected for another reason, such as its key usage or its algorithm.
    CertificateInvalid,
    NoBucket,
    /// The store rejects checksum headers. A checksum mismatch is a different error.
    NoChecksums,
    /// The store rejects Object Lock headers on an upload, as opposed to a denied deletion.
    NoObjectLock,
    Full,
    /// The object has as many versions as the store allows.
    VersionLimit,
    /// The object is in an archive storage class.
    Archived,
    /// With the permission that the request needs.
    Denied(&'static str),
}

impl StoreCause {
    pub fn fault(self) -> StoreFault {
        match self {
            Self::NoCredentials
            | Self::SignInProfile
            | Self::CredentialSource
            | Self::KeysRejected
            | Self::KeysExpired
            | Self::ClockSkew => StoreFault::Credentials,
            Self::Unresolved
            | Self::NotS3
            | Self::NoTls
            | Self::Addressing
            | Self::CertificateUntrusted
            | Self::CertificateExpired
            | Self::CertificateName
            | Self::CertificateInvalid => StoreFault::Address,
            Self::NoBucket
            | Self::NoChecksums
            | Self::NoObjectLock
            | Self::Full
            | Self::VersionLimit
            | Self::Archived => StoreFault::Bucket,
            Self::Denied(_) => StoreFault::Permission,
            Self::Proxy => StoreFault::Outage,
        }
    }

    pub(crate) fn hint(self) -> String {
        let hint = match self {
            Self::NoCredentials => {
                "Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE. Or pass --s3-access-key-id-file and --s3-secret-access-key-file. Unless the store is AWS, add --s3-endpoint."
            }
            Self::SignInProfile => {
                "Pass access keys with --s3-access-key-id-file and --s3-secret-access-key-file. To use your session instead, set the variables that `aws configure export-credentials --format env` prints."
            }
            Self::CredentialSource => {
                "Correct the AWS profile or the role, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY."
            }
            Self::KeysRejected => {
                "Check the key's ID and secret, and that the key belongs to this --s3-endpoint. To replace the service's key, run `backup setup` again, which asks for it. A script passes it in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY."
            }
            Self::KeysExpired => "Get new temporary credentials, or use an access key.",
            Self::ClockSkew => "Set the clocks of this host and of the store.",
            Self::Unresolved => {
                "Check the host name in --s3-endpoint or --s3-region, and the name servers in /etc/resolv.conf."
            }
            Self::Proxy => {
                "Check the proxy in HTTPS_PROXY, HTTP_PROXY or ALL_PROXY. To bypass it, add the store's host to NO_PROXY."
            }
            Self::NotS3 => {
                "Check the scheme and the port in --s3-endpoint. It must name the S3 API, and not a web console."
            }
            Self::NoTls => {
                "This port does not use TLS. Use http:// in --s3-endpoint, or check the port."
            }
            Self::Addressing => {
                "Correct the bucket's address: --store, --s3-endpoint or --s3-region."
            }
            Self::CertificateUntrusted => {
                "--s3-cacert FILE must have the store's current CA certificate, or its self-signed certificate."
            }
            Self::CertificateExpired => {
                "Check this host's clock. If it is right, renew the store's certificate or its CA, and the copy in --s3-cacert."
            }
            Self::CertificateName => {
                "Use one of the certificate's names in --s3-endpoint, or reissue it with this name as a subjectAltName."
            }
            Self::CertificateInvalid => {
                "Check that --s3-cacert is the store's CA. If it is, reissue the store's certificate without this fault."
            }
            Self::NoBucket => {
                "Check the bucket's name in --store, and --s3-endpoint. For a new store, create the bucket first."
            }
            Self::NoChecksums => {
                "This store does not support checksum headers: add --s3-checksum none. Uploads are still verified."
            }
            Self::NoObjectLock => {
                "Object Lock is not enabled on this bucket. Use a bucket created with `aws s3api create-bucket --object-lock-enabled-for-bucket`, or set --object-lock-days to 0, in setup or in the agent's settings."
            }
            Self::Full => {
                "The store is full. Add space or raise its quota. `prune` deletes the backups that no retention rule keeps."
            }
            Self::VersionLimit => {
                "Delete the object's noncurrent versions, or raise the store's limit."
            }
            Self::Archived => {
                "Retrieve the objects that `list` shows as archived, with `aws s3api restore-object` or the provider's console. Keep recent backups and deltas out of the lifecycle rule."
            }
            Self::Denied(permission) => {
                return format!(
                    "Grant {permission} for this bucket and prefix, or correct them in --store."
                );
            }
        };
        hint.to_owned()
    }
}
