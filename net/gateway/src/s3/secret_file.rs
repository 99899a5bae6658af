//! Holds the S3 secret in use, and reloads it when its file changes.

// A new secret ends all credentials and presigned URLs within a second. Downloads that have begun go on.

use std::sync::{Arc, PoisonError, RwLock};

use tokio::time::sleep;

use super::secret::S3Secret;
use crate::shared::limits::RELOAD_INTERVAL;
use crate::shared::offload::offload;

pub struct SecretFile {
    in_use: RwLock<Arc<S3Secret>>,
}

impl SecretFile {
    pub fn new(secret: S3Secret) -> SecretFile {
        SecretFile { in_use: RwLock::new(Arc::new(secret)) }
    }

    /// The current secret. It is the same allocation until the file has another one.
    pub fn in_use(&self) -> Arc<S3Secret> {
        self.in_use.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Reloads the secret periodically, and never returns. The file may be half written or briefly absent, so a failure
    /// is retried.
    pub async fn watch_file(&self) {
        let mut reported = None;
        loop {
            sleep(RELOAD_INTERVAL).await;
            let secret = self.in_use();
            let Ok(found) = offload(move || secret.successor()).await else { continue };
            let fault = found.as_ref().err().map(ToString::to_string);
            if let Some(error) = &fault
                && fault != reported
            {
                tracing::warn!(%error, "the S3 secret cannot be read; the former one and its credentials stay in use");
            }
            reported = fault;
            if let Ok(Some(secret)) = found {
                *self.in_use.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(secret);
                tracing::info!("S3 uses the new secret, and refuses the former credentials");
            }
        }
    }
}
