//! Serves the console's static files, which are compiled into the binary, and a Grafana dashboard for `/metrics`. The
//! console uses the same API as every other program.
//!
//! The files name each other and the routes by relative addresses, so that they work under the path prefix of a proxy.

// The compiled files of net/seal/browser are in the repository, so that building a node needs no further tools.
//
// The search box of inboxes.js finds any part of a name, in upper or lower case.

use std::sync::Arc;

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::shared::gateway::Gateway;
use crate::shared::problem::{Path, Problem};

/// The Content-Security-Policy: only this site's own files run, and no other site may show them in a frame.
const POLICY: &str = "default-src 'none'; script-src 'self' 'wasm-unsafe-eval'; style-src 'self'; img-src 'self' blob: data:; connect-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

const HTML: &str = "text/html; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const STYLE: &str = "text/css; charset=utf-8";

macro_rules! files {
    ($($kind:expr => [$($name:literal),*];)*) => {
        &[$($(($name, $kind, include_bytes!(concat!("../../console/", $name))),)*)*]
    };
}

/// Name, content type and bytes.
const FILES: &[(&str, &str, &[u8])] = files! {
    STYLE => ["style.css"];
    SCRIPT => ["main.js", "parts.js", "widgets.js", "keys.js", "sign-in.js"];
    SCRIPT => ["cluster.js", "pulse.js", "charts.js", "load.js", "inboxes.js", "attention.js", "routes.js", "workers.js"];
    SCRIPT => ["gallery.js", "filter.js", "selection.js", "roll.js", "tiles.js", "pictures.js", "picks.js"];
    SCRIPT => ["matches.js", "originals.js"];
    SCRIPT => ["viewer.js", "facts.js", "pane.js", "stage.js", "position.js", "counterpart.js"];
    SCRIPT => ["review.js", "decisions.js", "undo.js", "taking-back.js", "replay.js"];
    SCRIPT => ["hold.js", "sending-on.js", "review-settings.js", "bulk.js"];
    SCRIPT => ["send.js", "uploads.js", "pieces.js", "details.js", "files.js", "seals.js", "receivers.js"];
    // Made by net/seal/browser/build.
    SCRIPT => ["seal.js"];
    "application/wasm" => ["seal_bg.wasm"];
};

pub fn routes() -> OpenApiRouter<Arc<Gateway>> {
    OpenApiRouter::new().routes(routes!(page)).routes(routes!(part)).routes(routes!(dashboard))
}

/// The console
#[utoipa::path(
    get, path = "/", tag = "console", operation_id = "console", security(()),
    responses((status = 200, description = "A page for browsers.", body = String, content_type = "text/html")),
)]
async fn page() -> Response {
    file(HTML, include_bytes!("../../console/index.html"))
}

/// A file that the console loads
#[utoipa::path(
    get, path = "/console/{file}", tag = "console", operation_id = "console_file", security(()),
    params(("file" = String, Path, example = "main.js")),
    responses((status = 200, description = "The file.", content(("text/javascript"), ("text/css"), ("application/wasm")))),
)]
async fn part(Path(name): Path<String>) -> Result<Response, Problem> {
    let found = FILES.iter().find(|(known, ..)| *known == name).map(|(_, kind, text)| file(kind, text));
    found.ok_or_else(|| Problem::new(StatusCode::NOT_FOUND, "the console has no such file; load its page again"))
}

/// A dashboard for Grafana over the metrics
#[utoipa::path(
    get, path = "/grafana.json", tag = "state", security(()),
    responses((status = 200, description = "Import it in Grafana.", body = Object)),
)]
async fn dashboard() -> Response {
    file("application/json", include_bytes!("../../console/dashboard.json"))
}

fn file(kind: &'static str, text: &'static [u8]) -> Response {
    let headers = [(header::CONTENT_TYPE, kind), (header::CONTENT_SECURITY_POLICY, POLICY)];
    let mut response = (headers, text).into_response();
    // A node of another version may answer next time.
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    response
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::fs;
    use std::path::Path;

    use ring::digest::{SHA256, digest};

    #[test]
    fn code_that_seals_in_the_browser_was_built_from_these_sources() {
        let net = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
        let mut paths =
            ["seal/Cargo.toml", "seal/browser/Cargo.toml", "seal/browser/Cargo.lock"].map(String::from).to_vec();
        paths.extend(["gateway/console/seal.js", "gateway/console/seal_bg.wasm"].map(String::from));
        for folder in ["seal/src", "seal/browser/src"] {
            let files = fs::read_dir(net.join(folder)).unwrap();
            paths.extend(files.map(|file| format!("{folder}/{}", file.unwrap().file_name().display())));
        }
        let checksums = fs::read_to_string(net.join("seal/browser/checksums")).unwrap();
        assert_eq!(checksums.lines().count(), paths.len(), "a file was added or removed: run net/seal/browser/build");
        for path in paths {
            let sum = digest(&SHA256, &fs::read(net.join(&path)).unwrap());
            let sum = hex::encode(sum);
            assert!(checksums.contains(&format!("{sum}  {path}\n")), "{path} was changed: run net/seal/browser/build");
        }
    }
}
