//! What must hold in every run. Most checks compare the cluster with an independent model.

pub(crate) mod cluster;
pub(crate) mod deduplication;
pub(crate) mod elections;
pub(crate) mod key_order;
pub(crate) mod keys;
pub(crate) mod limits;
pub(crate) mod oracle;
pub(crate) mod pools;
pub(crate) mod queries;
