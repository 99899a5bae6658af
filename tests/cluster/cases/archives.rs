//! Layouts and sidecars of a receiver.
