//! Receivers that wait until an inbox has no other. See `docs/design/queues.md#standby-receivers`.

use wire_derive::Wire;

/// Receivers that stand by, in the whole cluster. One answer lists them all.
pub const STANDBYS_MAX: usize = 1024;

/// A receiver of an ordered inbox that takes turns with others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = ids::Standby)]
pub struct StandbyReceiver {
    /// The inbox's name.
    pub name: String,
    /// Tells it from the others, as `HOST:PID` does. The rules for a worker's name apply.
    pub receiver: String,
    /// It has had its turn, and asks whether it may keep it. Only a receiver whose connection a gateway holds does so.
    pub is_active: bool,
    /// That gateway asks, which does not show that the receiver is alive.
    pub is_by_gateway: bool,
}

/// Answers `ClientRequest::StandBy`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Wire)]
#[wire(table = ids::Standbys)]
pub struct Standbys {
    /// The asker may open the inbox now, or keep it.
    pub has_turn: bool,
    /// To a request without a receiver: all that wait, by inbox, and then in the order of their turns.
    #[wire(with = sparse)]
    pub waiting: Vec<StandbyReceiver>,
}
