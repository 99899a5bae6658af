//! Runs one part of an administrator's self-test on this core, and replies with what it measured.
//!
//! A core runs one part at a time, for at most `SELF_TEST_MS_MAX`, and only while its client is connected. None
//! reads or changes an image.

mod cpu;
mod drives;
mod path;

use std::rc::Rc;
use std::time::Duration;

use futures_lite::future::or;

use logic::io::events::{Caller, ConnId};
use logic::io::replies::Rejection;
use proto::client::ClientReply;
use proto::ids::RequestId;
use proto::refusal::Refusal;
use proto::selftest::{SelfTestPart, Speeds};

use crate::core::Core;

/// The fields of `Effect::SelfTest`.
#[derive(Clone, Copy)]
pub(crate) struct Order {
    pub(crate) conn: ConnId,
    pub(crate) request: RequestId,
    pub(crate) caller: Caller,
    pub(crate) part: SelfTestPart,
    pub(crate) duration: Duration,
}

/// `Effect::SelfTest`.
pub(crate) fn begin(core: &Rc<Core>, order: Order) {
    if core.self_tests.is_running.replace(true) {
        let text = "another self-test is running: wait until it has ended";
        return reply(core, order, Err(Rejection::new(Refusal::Busy, text)));
    }
    let own = core.clone();
    core.spawn_background("self-test", async move {
        let abandoned = async {
            own.ticked.until_true(|| !own.replies.is_open(order.conn)).await;
            None
        };
        let measured = or(async { Some(measure(&own, order).await) }, abandoned).await;
        own.self_tests.is_running.set(false);
        if let Some(measured) = measured {
            reply(&own, order, measured);
        }
    });
}

async fn measure(core: &Core, order: Order) -> Result<Speeds, Rejection> {
    let mut speeds = Speeds::default();
    match order.part {
        SelfTestPart::Drives => speeds.drives = drives::measure(core, order.duration).await?,
        SelfTestPart::Core => speeds.core = Some(cpu::measure(order.duration).await),
        SelfTestPart::Path(peer) => speeds.path = Some(path::measure(core, order.caller, peer, order.duration).await?),
    }
    Ok(speeds)
}

fn reply(core: &Core, Order { conn, request, .. }: Order, measured: Result<Speeds, Rejection>) {
    let reply = match measured {
        Ok(speeds) => ClientReply::SelfTested { request, speeds: Box::new(speeds) },
        Err(Rejection { refusal, text }) => ClientReply::Failure { request: Some(request), refusal, text },
    };
    core.replies.send(conn, reply, None);
}
