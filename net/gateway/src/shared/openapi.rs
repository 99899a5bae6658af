//! `/openapi.json`, made from the `#[utoipa::path]` of the handlers. It also tells which query parameters a route reads, so every other
//! one is refused.

#![allow(unused_qualifications)] // In what `IntoParams` makes.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::{Request, State};
use axum::http::{Method, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Router};
use serde_json::{Value, json};
use utoipa::openapi::{RefOr, Schema};
use utoipa::{IntoParams, PartialSchema, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::shared::gateway::Gateway;
use crate::shared::problem::Notes;
use crate::shared::query_check;

/// Declares types that stand for a shared schema in annotations.
macro_rules! schemas {
    ($($(#[$doc:meta])* $name:ident = $schema:tt;)*) => {
        $(
            $(#[$doc])*
            pub struct $name;

            impl PartialSchema for $name {
                fn schema() -> RefOr<Schema> {
                    serde_json::from_value(json!($schema)).expect("it is a schema")
                }
            }

            impl ToSchema for $name {}
        )*

        fn shared_schemas() -> Vec<(String, Value)> {
            vec![$(($name::name().into_owned(), json!($name::schema()))),*]
        }
    };
}

schemas! {
    /// The name of a client.
    Name = { "type": "string", "pattern": "^[A-Za-z0-9._-]{1,128}$" };
    /// Names of receivers.
    Receivers = {
        "type": "string",
        "description": "Names, separated by commas. `gallery@east` is a client of a linked cluster.",
        "pattern": "^[A-Za-z0-9._-]{1,128}(@[A-Za-z0-9._-]{1,30})?(,[A-Za-z0-9._-]{1,128}(@[A-Za-z0-9._-]{1,30})?)*$",
    };
    /// The header `Idempotency-Key`. HTTP drops blanks at its end.
    IdempotencyKey = { "type": "string", "minLength": 1, "maxLength": 255, "pattern": "^[!-~][\\t -~]*$" };
    /// The bytes of an image.
    Binary = { "type": "string", "format": "binary", "minLength": 1 };
    /// A form that is sent.
    FormOfFiles = {
        "type": "object",
        "description": "A form with one file. Further files, under any field name, become images too.",
        "required": ["file"],
        "additionalProperties": false,
        "properties": { "file": { "type": "string", "format": "binary", "minLength": 1 } },
    };
    /// The JSON of a `problem::Problem`.
    Problem = {
        "type": "object",
        "required": ["title", "status", "detail"],
        "properties": {
            "title": { "type": "string" },
            "status": { "type": "integer" },
            "detail": { "type": "string" },
            "images": {
                "type": "array",
                "items": { "$ref": "#/components/schemas/Stored" },
                "description": "Of a form that failed halfway: the files that are stored.",
            },
            "reason": {
                "type": "string",
                "description": "A code for some problems. `unrouted` (422): no rule of the route takes the image. \
                    `no_such_route` (404 or 405): there is no such endpoint or method. `forgotten` (409): the cluster \
                    does not know the idempotency key that the request continues. `unknown_key` (401 or 403): the \
                    token is missing, malformed, or unknown to this cluster. `unknown_receiver` (404): the name is not \
                    registered. `unknown_host` (403): this gateway does not answer to the host name. `wrong_cluster` \
                    (412): Heliograph-Cluster names another cluster.",
            },
            "is_unrouted": { "type": "boolean", "description": "With 422: a route has refused the image." },
            "idempotency_key": { "type": "string", "description": "With this key, that form may be sent again." },
        },
    };
}

/// The query that `description::ExplicitDetails` reads.
#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
#[allow(dead_code)] // Only its declaration is used.
pub struct DescriptionParams {
    /// A relative path that ends with the file name, such as `DCIM/100CANON/IMG_0001.JPG`; up to 1,024 bytes.
    #[param(nullable = false)]
    path: Option<String>,
    /// When the file was last changed, by RFC 3339.
    #[param(nullable = false)]
    modified: Option<String>,
    /// Its media type, such as `image/tiff`.
    #[param(nullable = false)]
    content_type: Option<String>,
    /// `KEY=VALUE`, once for each label; up to 32, and 2 KiB in all. A key has letters, digits, `.`, `_` and `-`.
    #[param(nullable = false)]
    label: Option<Vec<String>>,
}

/// The query that `description::label_filter` reads.
#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
#[allow(dead_code)] // Only its declaration is used.
pub struct LabelParams {
    /// Only images with this label, as `KEY=VALUE`. If it is repeated, they must have all.
    #[param(nullable = false)]
    label: Option<Vec<String>>,
}

/// The document as it is served.
#[derive(Clone)]
struct DocumentBytes(Bytes);

/// Adds `/openapi.json` to the routes, and `Notes` to their answers.
pub fn finish(routes: OpenApiRouter<Arc<Gateway>>) -> Router<Arc<Gateway>> {
    let (router, described) = routes.routes(routes!(description)).split_for_parts();
    let document = complete_document(json!(described));
    router
        .layer(Extension(DocumentBytes(document.to_string().into())))
        .layer(middleware::from_fn_with_state(Arc::new(document), check_query_and_write_notes))
}

/// This description
#[utoipa::path(
    get, path = "/openapi.json", tag = "state", security(()),
    responses((status = 200, description = "An OpenAPI document.", body = Object)),
)]
async fn description(Extension(DocumentBytes(text)): Extension<DocumentBytes>) -> Response {
    // A node of another version may answer next time.
    ([(header::CONTENT_TYPE, "application/json"), (header::CACHE_CONTROL, "no-cache")], text).into_response()
}

/// Adds what holds for all routes.
fn complete_document(mut document: Value) -> Value {
    document["info"] = json!({
        "title": "Heliograph",
        "version": "1",
        "description": "A replicated queue for images. Over HTTP, each is received at least once: in order from an ordered inbox, in any order from a pool. Errors are problem documents (RFC 9457).\n\n\
            The header `Heliograph-Cluster` of an answer names the cluster. If a request repeats that header, any \
            other cluster refuses it. An answer with `Heliograph-Slow: true` comes from a node that is marked as slow: \
            use another one if you can. An unknown query parameter gets 400, except `_`. With Basic authentication, unknown ones are \
            ignored unless they resemble a known one.\n\n\
            A request that can delete images gets 400, and changes nothing, if it has input that would be ignored: an \
            unexpected body, a parameter that is repeated or has no value, a `proof` of another place, or a conditional \
            header that its route does not evaluate. A change of rules that sets a limit is such a request. An empty \
            body such as `{}`, a repeated `label` and `If-Match: *` are allowed.",
    });
    // Relative to this document, so that it is also right under the path prefix of a proxy.
    document["servers"] = json!([{ "url": "." }]);
    document["security"] = json!([{}, { "token": [] }]);
    let components = &mut document["components"];
    components["securitySchemes"]["token"] = json!({
        "type": "http",
        "scheme": "bearer",
        "description": "The token of a client's key file, for clusters with keys. An upload that comes from no \
                        browser may give it as the password of Basic authentication instead.",
    });
    components["headers"]["Note"] = json!({
        "description": "Something in the request was changed or ignored. There is one header for each such thing.",
        "schema": { "type": "string" },
    });
    for (name, schema) in shared_schemas() {
        components["schemas"][name] = schema;
    }
    for operation in members(&mut document["paths"]).flat_map(members) {
        let Some(responses) = operation.get_mut("responses") else { continue };
        responses["default"] = json!({
            "description": "It failed; `detail` says what to do.",
            "content": { "application/problem+json": { "schema": { "$ref": "#/components/schemas/Problem" } } },
        });
        for response in members(responses) {
            response["headers"]["Heliograph-Note"] = json!({ "$ref": "#/components/headers/Note" });
        }
    }
    widen_integers(&mut document);
    document
}

/// `utoipa` calls a `u64` an `int64`, which would forbid half of its values.
fn widen_integers(value: &mut Value) {
    if value["format"] == "int64" && value.get("minimum").is_some() {
        let schema = value.as_object_mut().expect("it has members");
        schema.remove("format");
        schema.entry("maximum").or_insert(u64::MAX.into());
    }
    if let Value::Array(items) = value {
        for item in items {
            widen_integers(item);
        }
    } else {
        for member in members(value) {
            widen_integers(member);
        }
    }
}

fn members(object: &mut Value) -> impl Iterator<Item = &mut Value> {
    object.as_object_mut().into_iter().flat_map(|object| object.values_mut())
}

/// Checks the names of the query parameters, and writes all notes into the answer.
async fn check_query_and_write_notes(
    State(document): State<Arc<Value>>,
    notes: Notes,
    request: Request,
    next: Next,
) -> Response {
    let operations = operations_of(&document, request.uri().path());
    let method = request.method().as_str().to_lowercase();
    let method = if request.method() == Method::HEAD && operations["head"].is_null() { "get" } else { &method };
    let operation = &operations[method];
    let in_query = operation["parameters"].as_array().into_iter().flatten().filter(|known| known["in"] == "query");
    let known = Vec::from_iter(in_query.filter_map(|known| known["name"].as_str()));
    // The router answers a request for a route that does not exist.
    if !operation.is_null()
        && let Err(problem) = query_check::check(&request, &known, &notes)
    {
        return problem.into_response();
    }
    let mut response = next.run(request).await;
    notes.write(response.headers_mut());
    response
}

/// The operations of the route that serves a path. As in the router, a literal segment wins over a placeholder.
fn operations_of<'a>(document: &'a Value, path: &str) -> &'a Value {
    let fits = |route: &str| {
        let mut pairs = route.split('/').zip(path.split('/'));
        route.matches('/').count() == path.matches('/').count()
            && pairs.all(|(own, given)| own == given || own.starts_with('{'))
    };
    let routes = document["paths"].as_object().into_iter().flatten().filter(|(route, _)| fits(route));
    routes.min_by_key(|(route, _)| route.matches('{').count()).map_or(&Value::Null, |(_, operations)| operations)
}
