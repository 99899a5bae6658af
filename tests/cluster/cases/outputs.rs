//! What a worker adds to its results.
