//! Checks `Host` and `Origin`, against DNS rebinding and cross-site request forgery, and answers CORS requests.
//!
//! A foreign web page must not reach the node through its reader's browser, not even on loopback. So a request must
//! name this machine by its address or a configured name, and come from a page of this gateway or of a configured site.

use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderName, Method, StatusCode, Version, header};
use axum::middleware::Next;
use axum::response::Response;
use headers::authorization::Bearer;
use headers::{Authorization, HeaderMapExt};
use tower::{Layer, ServiceExt, service_fn};
use tower_http::cors::{AllowHeaders, AllowOrigin, CorsLayer};

use crate::server::https::Certificates;
use crate::server::probes;
use crate::shared::domains::{Domains, host_name};
use crate::shared::limits::PREFLIGHT_AGE;
use crate::shared::problem::{Problem, ProblemReason};

/// Headers of answers that pages of other sites may read.
const EXPOSED_HEADERS: &[&str] = &[
    "accept-ranges",
    "content-disposition",
    "content-range",
    "etag",
    "heliograph-cluster",
    "heliograph-content-type",
    "heliograph-labels",
    "heliograph-modified",
    "heliograph-note",
    "heliograph-origin",
    "heliograph-path",
    "heliograph-receipt",
    "heliograph-slow",
    "location",
    "retry-after",
    "tus-checksum-algorithm",
    "tus-extension",
    "tus-resumable",
    "tus-version",
    "upload-expires",
    "upload-length",
    "upload-metadata",
    "upload-offset",
];

/// Knows which hosts and pages are allowed.
pub struct OriginGuard {
    /// The allowed names, normalised by `host_name`.
    names: Vec<String>,
    certificates: Arc<Certificates>,
    domains: Domains,
    has_keys: bool,
    cors: CorsLayer,
}

/// The allowed origins of a request.
#[derive(Debug, PartialEq, Eq)]
enum RequestOrigin {
    /// A program, or a page that this gateway's address serves.
    SameOrigin,
    /// A page of another site that the operator named. Its browser must be told that it may read the answer.
    AllowedSite,
}

/// Refuses requests of foreign pages.
pub async fn check(State(guard): State<Arc<OriginGuard>>, request: Request, next: Next) -> Result<Response, Problem> {
    match guard.classify(request.headers(), request.version()) {
        Ok(RequestOrigin::AllowedSite) => Ok(guard.respond_with_cors(request, next).await),
        Err(problem) if !probes::is_probe(&request) => Err(problem),
        _ => Ok(next.run(request).await),
    }
}

/// For an endpoint that takes only signed requests: any page may use it.
pub async fn allow(State(guard): State<Arc<OriginGuard>>, request: Request, next: Next) -> Response {
    if request.headers().contains_key(header::ORIGIN) {
        guard.respond_with_cors(request, next).await
    } else {
        next.run(request).await
    }
}

impl OriginGuard {
    /// `names` are allowed as hosts and as other sites, those in the certificates only as hosts.
    pub fn new(names: &[String], certificates: Arc<Certificates>, has_keys: bool) -> OriginGuard {
        let cors = CorsLayer::new()
            .allow_origin(AllowOrigin::mirror_request())
            .allow_methods([Method::DELETE, Method::GET, Method::HEAD, Method::PATCH, Method::POST, Method::PUT])
            .allow_headers(AllowHeaders::mirror_request())
            .expose_headers(EXPOSED_HEADERS.iter().copied().map(HeaderName::from_static).collect::<Vec<_>>())
            .max_age(PREFLIGHT_AGE);
        let names = names.iter().map(|name| host_name(name)).filter(|name| !name.is_empty()).collect();
        OriginGuard { names, certificates, domains: Domains::default(), has_keys, cors }
    }

    /// Allows these as hosts, too.
    pub fn with_domains(self, domains: Domains) -> OriginGuard {
        OriginGuard { domains, ..self }
    }

    fn classify(&self, headers: &HeaderMap, version: Version) -> Result<RequestOrigin, Problem> {
        let refused = |text: String| Err(Problem::new(StatusCode::FORBIDDEN, text));
        // No browser speaks HTTP/1.0, but nginx does.
        let is_old = version == Version::HTTP_10;
        let host = match headers.get_all(header::HOST).iter().count() {
            0 if is_old => "localhost",
            1 => text(headers, "host").unwrap_or_default(),
            _ => return Err(Problem::bad("expected exactly one Host header")),
        };
        let name = host_name(host);
        // A proxy may send the name of its upstream group. Only the local network can lead a browser here under such a
        // name.
        let is_upstream = !name.is_empty() && !name.contains('.') && (is_old || self.has_keys);
        if !is_upstream && !self.knows(&name) && !self.domains.contains(host) {
            let text = format!(
                "requests for the host {host:?} are refused: allow it with --http-names, or use the address. With keys, put \
                 it into this node's certificate: `helio keys node --hosts`"
            );
            return Err(Problem::new(StatusCode::FORBIDDEN, text).with_reason(ProblemReason::UnknownHost));
        }
        let Some(origin) = text(headers, "origin") else { return Ok(RequestOrigin::SameOrigin) };
        let (scheme, site) = origin.split_once("://").unwrap_or_default();
        if site.eq_ignore_ascii_case(host) {
            return Ok(RequestOrigin::SameOrigin);
        }
        if self.names.contains(&host_name(site)) {
            return Ok(RequestOrigin::AllowedSite);
        }
        // A proxy may have replaced `Host`. Browsers say whether the page is of the same origin, except over plain HTTP.
        // So a proxy that serves pages under the gateway's origin needs no setting if it uses HTTPS, or is addressed by
        // an IP address.
        let is_same_origin = match text(headers, "sec-fetch-site") {
            Some(relation) => relation == "same-origin",
            None => scheme == "http" && self.knows(&host_name(site)) && needs_preflight(headers),
        };
        if !is_same_origin {
            return refused(format!("pages of {origin:?} may not use this cluster: allow them with --http-names"));
        }
        Ok(RequestOrigin::SameOrigin)
    }

    /// Whether the host name is trusted: no attacker can make it resolve to this machine.
    fn knows(&self, name: &str) -> bool {
        name == "localhost"
            || name.parse::<IpAddr>().is_ok()
            || self.names.iter().any(|known| known == name)
            || self.certificates.has_name(name)
    }

    async fn respond_with_cors(&self, mut request: Request, next: Next) -> Response {
        let method = request.method().clone();
        let is_preflight =
            method == Method::OPTIONS && request.headers().contains_key(header::ACCESS_CONTROL_REQUEST_METHOD);
        if !is_preflight {
            // The layer takes every `OPTIONS` for a preflight, but tus has one of its own.
            *request.method_mut() = Method::GET;
        }
        let routes = service_fn(move |mut request: Request| {
            *request.method_mut() = method.clone();
            let next = next.clone();
            async move { Ok::<Response, Infallible>(next.run(request).await) }
        });
        let Ok(mut response) = self.cors.layer(routes).oneshot(request).await;
        if is_preflight {
            *response.status_mut() = StatusCode::NO_CONTENT;
        }
        response
    }
}

/// Whether a page of another origin could have made this request only after a preflight, which would have been refused.
fn needs_preflight(headers: &HeaderMap) -> bool {
    // Browsers add other kinds of `Authorization` and `X-Requested-With` by themselves.
    headers.typed_get::<Authorization<Bearer>>().is_some()
        || text(headers, "x-requested-with") == Some("console")
        || ["idempotency-key", "tus-resumable"].into_iter().any(|name| headers.contains_key(name))
}

/// A header that is not text counts as empty.
fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).map(|value| value.to_str().unwrap_or_default())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn classify(version: Version, has_keys: bool, lines: &[(&'static str, &str)]) -> Result<RequestOrigin, u16> {
        let guard = OriginGuard::new(&["Pictures.Example".to_owned()], Arc::default(), has_keys);
        let headers = lines.iter().map(|(name, value)| (HeaderName::from_static(name), value.parse().unwrap()));
        guard.classify(&headers.collect(), version).map_err(|problem| problem.status.as_u16())
    }

    #[test]
    fn foreign_pages_and_hosts_are_refused() {
        let check = |host, origin| classify(Version::HTTP_11, false, &[("host", host), ("origin", origin)]);
        for host in ["127.0.0.1:7480", "LocalHost:7480", "localhost", "[::1]:7480", "PICTURES.example.", "10.0.0.7:80"]
        {
            assert_eq!(classify(Version::HTTP_11, false, &[("host", host)]), Ok(RequestOrigin::SameOrigin), "{host}");
            let own = format!("http://{}", host.to_lowercase());
            assert_eq!(
                classify(Version::HTTP_11, false, &[("host", host), ("origin", &own)]),
                Ok(RequestOrigin::SameOrigin),
                "{host}"
            );
            assert_eq!(check(host, "http://evil.example"), Err(403), "{host}");
            assert_eq!(check(host, "null"), Err(403), "{host}");
            assert_eq!(check(host, "https://pictures.example"), Ok(RequestOrigin::AllowedSite), "{host}");
        }
        // A name of the attacker's that leads to this machine.
        assert_eq!(check("evil.example:7480", "http://evil.example:7480"), Err(403));
        assert_eq!(check("127.0.0.1:7480", "http://127.0.0.1:9999"), Err(403));
        assert_eq!(check("", "null"), Err(403));
    }

    #[test]
    fn hosts_of_proxies_are_allowed_where_no_page_can_use_them() {
        assert_eq!(classify(Version::HTTP_10, false, &[]), Ok(RequestOrigin::SameOrigin));
        assert_eq!(classify(Version::HTTP_11, false, &[]), Err(400));
        assert_eq!(classify(Version::HTTP_11, false, &[("host", "localhost"), ("host", "evil.example")]), Err(400));
        assert_eq!(classify(Version::HTTP_10, false, &[("host", "backend")]), Ok(RequestOrigin::SameOrigin));
        assert_eq!(classify(Version::HTTP_11, true, &[("host", "backend")]), Ok(RequestOrigin::SameOrigin));
        assert_eq!(classify(Version::HTTP_11, false, &[("host", "backend")]), Err(403));
        assert_eq!(classify(Version::HTTP_10, true, &[("host", "evil.example")]), Err(403));
    }

    #[test]
    fn own_page_is_recognised_when_a_proxy_replaces_the_host() {
        let check = |origin, more: &[(&'static str, &str)]| {
            classify(Version::HTTP_10, false, &[&[("host", "127.0.0.1:7480"), ("origin", origin)], more].concat())
                .is_ok()
        };
        let console = ("x-requested-with", "console");
        let proxy = "http://10.0.0.5:8080";
        assert!(check("https://proxy.example", &[("sec-fetch-site", "same-origin")]));
        assert!(check(proxy, &[console]) && check(proxy, &[("tus-resumable", "1.0.0")]));
        assert!(!check(proxy, &[console, ("sec-fetch-site", "same-site")]));
        assert!(!check(proxy, &[("x-requested-with", "com.example.app"), ("authorization", "Basic YTpi")]));
        assert!(!check("http://evil.example:8080", &[console]));
    }
}
