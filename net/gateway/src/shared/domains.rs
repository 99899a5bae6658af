//! The domains for virtual-hosted-style S3 requests, as in `BUCKET.s3.example.com`.
//!
//! They must be configured: nothing else tells `photos.example.com/day/a.jpg` from a request for the bucket `day`.

use std::net::IpAddr;

/// Domains that always resolve to this machine.
const BUILT_IN: [&str; 2] = ["localhost", "s3.localhost"];

/// The domains for virtual-hosted-style S3 requests. The default has none, not even the built-in ones.
#[derive(Clone, Default)]
pub struct Domains {
    domains: Vec<String>,
    /// Names that never have a bucket.
    // These are the hosts in `--http-names`.
    servers: Vec<String>,
}

impl Domains {
    pub fn new(domains: &[String], servers: &[String]) -> Domains {
        Domains {
            domains: domains.iter().map(String::as_str).chain(BUILT_IN).map(host_name).collect(),
            servers: servers.iter().map(|server| host_name(server)).collect(),
        }
    }

    /// Whether the host is one of the domains, or a bucket in one.
    pub fn contains(&self, host: &str) -> bool {
        self.domains.contains(&host_name(host)) || self.bucket_of(host).is_some()
    }

    /// Whether the configuration says if this host name contains a bucket.
    pub fn knows(&self, host: &str) -> bool {
        self.contains(host) || self.servers.contains(&host_name(host))
    }

    /// The bucket in a host name: what precedes the longest matching domain.
    pub fn bucket_of(&self, host: &str) -> Option<String> {
        let name = host_name(host);
        if self.domains.contains(&name) || self.servers.contains(&name) {
            return None;
        }
        let buckets = self.domains.iter().filter_map(|domain| name.strip_suffix(domain)?.strip_suffix('.'));
        buckets.min_by_key(|bucket| bucket.len()).map(str::to_owned)
    }
}

/// Normalises a host: lower case, without the port, a final dot, or the brackets of an IPv6 address.
pub fn host_name(host: &str) -> String {
    let name = match host.strip_prefix('[') {
        Some(rest) => rest.split_once(']').map_or("", |(address, _)| address),
        None if host.parse::<IpAddr>().is_ok() => host,
        None => host.rsplit_once(':').map_or(host, |(name, _)| name),
    };
    name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase()
}
