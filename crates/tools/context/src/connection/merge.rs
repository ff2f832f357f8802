//! Merges the connection settings of two sources.

use quorate_input::split_login;

use super::flags::{ConnectionFlags, EtcdctlFlags, OwnFlags, Secret};

impl ConnectionFlags {
    pub fn without_address(mut self) -> Self {
        self.etcdctl.endpoints.clear();
        self.etcdctl.discovery_srv = None;
        self.own.local = None;
        self
    }

    pub fn without_tls(mut self) -> Self {
        self.etcdctl.cacert = None;
        self.etcdctl.cert = None;
        self.etcdctl.key = None;
        self.etcdctl.insecure_transport = None;
        self.etcdctl.insecure_skip_tls_verify = None;
        self
    }

    pub fn without_login(mut self) -> Self {
        self.etcdctl.user = None;
        self.etcdctl.auth_jwt_token = None;
        self.without_password()
    }

    fn without_password(mut self) -> Self {
        self.etcdctl.password = None;
        self.own.password_file = None;
        self
    }

    /// Fills in what is not set from a source of lower precedence. Settings that belong together come from one source.
    pub fn or(self, lower: Self) -> Self {
        let Self { etcdctl: a, own: a_own } = self.clone();
        let Self { etcdctl: b, own: b_own } = self.compatible_part_of(lower);
        let or_list = |a: Vec<String>, b: Vec<String>| if a.is_empty() { b } else { a };
        let etcdctl = EtcdctlFlags {
            endpoints: or_list(a.endpoints, b.endpoints),
            cacert: a.cacert.or(b.cacert),
            cert: a.cert.or(b.cert),
            key: a.key.or(b.key),
            user: a.user.or(b.user),
            password: a.password.or(b.password),
            auth_jwt_token: a.auth_jwt_token.or(b.auth_jwt_token),
            dial_timeout: a.dial_timeout.or(b.dial_timeout),
            command_timeout: a.command_timeout.or(b.command_timeout),
            keepalive_time: a.keepalive_time.or(b.keepalive_time),
            keepalive_timeout: a.keepalive_timeout.or(b.keepalive_timeout),
            max_request_bytes: a.max_request_bytes.or(b.max_request_bytes),
            max_recv_bytes: a.max_recv_bytes.or(b.max_recv_bytes),
            insecure_transport: a.insecure_transport.or(b.insecure_transport),
            insecure_skip_tls_verify: a.insecure_skip_tls_verify.or(b.insecure_skip_tls_verify),
            discovery_srv: a.discovery_srv.or(b.discovery_srv),
            discovery_srv_name: a.discovery_srv_name.or(b.discovery_srv_name),
            insecure_discovery: a.insecure_discovery.or(b.insecure_discovery),
        };
        let own = OwnFlags {
            profile: a_own.profile.or(b_own.profile),
            local: a_own.local.or(b_own.local),
            password_file: a_own.password_file.or(b_own.password_file),
            metrics_urls: or_list(a_own.metrics_urls, b_own.metrics_urls),
        };
        Self { etcdctl, own }
    }

    fn compatible_part_of(&self, mut lower: Self) -> Self {
        // The member's own TLS files are detected, and these are for other endpoints.
        if self.is_local() && lower.names_cluster() && !lower.is_local() {
            lower = lower.without_tls();
        }
        if self.names_cluster() {
            lower = lower.without_address();
        }
        let (cert, lower_cert) = (&self.etcdctl.cert, &lower.etcdctl.cert);
        if cert.is_some() && lower_cert.is_some() && cert != lower_cert {
            lower.etcdctl.key = None;
        }
        let Some(user) = self.user_name() else {
            return if self.has_password() { lower.without_password() } else { lower };
        };
        lower.etcdctl.auth_jwt_token = None;
        if !self.lacks_password() || lower.user_name().is_some_and(|other| other != user) {
            return lower.without_password();
        }
        if let Some(Secret(login)) = lower.etcdctl.user.take()
            && let (_, Some(password)) = split_login(&login, "")
        {
            lower.etcdctl.password.get_or_insert(Secret(password.to_owned()));
        }
        lower
    }
}
