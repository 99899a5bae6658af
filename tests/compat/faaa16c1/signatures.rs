//! Every public function and constant that faaa16c1 added to `client`, and the methods of the types of `proto` that it hands out.
//! `watch`, `gateway` and `seal` gained nothing, and no type is new.
//! Items that the documentation hides are left out. Nothing here runs: it must compile.

use std::time::Duration;
use client::{AsyncClient, Client, ClientError, Details, Erasure, RawBatch, Whereabouts, Worker};
use proto::versions::Version;

fn sendable<F: Future + Send>(future: F) -> F { future }

// Erasing
const _: () = { fn f(a: &mut Client, b: &str, c: u64) { let _: Result<(), ClientError> = Client::note_erasure(a, b, c); } };
const _: () = { async fn f(a: &mut AsyncClient, b: &str, c: u64) { let _: Result<(), ClientError> = sendable(AsyncClient::note_erasure(a, b, c)).await; } };
const _: () = { fn f(a: &Erasure, b: &Whereabouts) { let _: bool = Erasure::is_read_only(a, b); } };

// Working
const _: () = { fn f(a: &mut Worker, b: usize, c: Duration) { let _: Result<Option<RawBatch<'_>>, ClientError> = RawBatch::take_up_to(a, b, c); } };
const _: () = { fn f(a: &mut RawBatch<'_>, b: usize, c: &str) { let _: Result<(), ClientError> = RawBatch::reject(a, b, c); } };
const _: () = { fn f(a: RawBatch<'_>, b: impl Fn(usize) -> bool) { let _: Result<(), ClientError> = RawBatch::finish_those(a, b); } };

// Details
const _: () = { fn f(a: &Details) { let _: bool = Details::is_withdrawn(a); } };
const _: () = { fn f(a: Details) { let _: Details = Details::withdrawn(a); } };

// Versions
const _: Version = Version::ARCHIVE_AUDIT;
const _: Version = Version::WITHDRAWALS;
