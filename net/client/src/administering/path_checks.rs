//! Keeps a path without `*` from selecting other images than its author means.

use proto::query::{Findings, Query};
use proto::refusal::Refusal;
use proto::versions::Version;

use crate::administering::client::AsyncClient;
use crate::administering::family;
use crate::error::ClientError;

/// Refuses an empty first answer if its path is only a part of some paths. A later answer may be empty for good reason.
pub(super) async fn check_answer(client: &mut AsyncClient, query: &Query, page: &Findings) -> Result<(), ClientError> {
    let is_first = match query.last {
        None => query.first <= 1,
        Some(_) => query.first > 0 && query.seen.0 == 0,
    };
    if is_first && page.images.is_empty() { check_path(client, query).await } else { Ok(()) }
}

/// See `AsyncClient::check_path`.
pub(super) async fn check_path(client: &mut AsyncClient, query: &Query) -> Result<(), ClientError> {
    let Some([part, whole]) = query.path_probes() else { return Ok(()) };
    if finds_any(client, part).await? && !finds_any(client, whole).await? {
        return Err(ClientError::Refused { refusal: Refusal::BadRequest, text: query.partial_path_message() });
    }
    Ok(())
}

/// Refuses to erase by a path that the cluster still takes for a part. A node of 0.7.0 does, and serves clients,
/// until its cluster has enabled the base.
pub(super) async fn check_erasable(client: &mut AsyncClient, query: &Query) -> Result<(), ClientError> {
    if !query.has_plain_path() || client.status().await?.enabled >= Version::BASE {
        return Ok(());
    }
    let path = &query.path;
    let text = format!(
        "until all nodes are upgraded, the path '{path}' would match every path that contains it, so nothing was \
         erased: write a pattern with *, such as '{}/*', or name the image by its id",
        path.trim_end_matches('/')
    );
    Err(ClientError::Refused { refusal: Refusal::BadRequest, text })
}

async fn finds_any(client: &mut AsyncClient, mut query: Query) -> Result<bool, ClientError> {
    query.limit = 1;
    let mut rest = Some(query);
    while let Some(query) = rest {
        let page = family::find_unerased(client, &query).await?;
        if !page.images.is_empty() {
            return Ok(true);
        }
        rest = query.after(&page);
    }
    Ok(false)
}
