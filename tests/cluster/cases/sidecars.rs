//! Labels from paths and sidecars.
