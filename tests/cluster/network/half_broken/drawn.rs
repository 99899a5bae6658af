//! A lasting fault of one node's network that is drawn from ranges, since the named ones are only those that somebody
//! thought of.

use std::time::Duration;

use cluster::Problem;
use cluster::random::Random;

use super::cameras::{Camera, Cameras, Frames, watch};
use super::{Role, Scene, pass, troubles, verdict};
use crate::ScenarioContext;
use crate::emulation::{Direction, LinkProfile};

/// A scenario's name is this, and its seed.
pub const PREFIX: &str = "drawn-";
/// Small frames at a high rate, so that a few round trips decide whether a camera keeps up.
const FRAMES: Frames = Frames { interval: Duration::from_millis(200), bytes: 40_000 };
const SOUND: LinkProfile = LinkProfile::new(10_000_000, 0, 0, 50);
/// Of each camera's frames beside a dead node.
const PERCENT_MIN: f64 = 85.0;
/// For a frame through a far node: two to reach it and two to reach another holder, while TCP's windows are small, and
/// one each to begin and to commit it at the leader.
const ROUND_TRIPS_MAX: u32 = 6;

/// What is wrong with the victim's line.
struct Fault {
    profile: LinkProfile,
    directions: &'static [Direction],
    role: Role,
    description: String,
}

impl Fault {
    /// One or two of loss, delay, jitter and a low rate, in the simulator's ranges.
    fn draw(seed: u64) -> Fault {
        let mut random = Random::new(seed, "fault");
        let mut kinds = [0, 1, 2, 3];
        random.shuffle(&mut kinds);
        let mut profile = SOUND;
        let mut description = String::new();
        for kind in &kinds[..random.between(1, 2) as usize] {
            description += &match kind {
                0 => {
                    profile.loss_percent = random.between(1, 25);
                    format!("loss {} %, ", profile.loss_percent)
                }
                1 => {
                    profile.round_trip = 2 * Duration::from_millis(random.between(2, 200));
                    format!("delay {:?}, ", profile.round_trip / 2)
                }
                2 => {
                    profile.jitter = Duration::from_millis(random.between(5, 300));
                    format!("jitter {:?}, ", profile.jitter)
                }
                _ => {
                    profile.kilobits_per_second = random.between(400, 8000);
                    format!("{} kbit/s, ", profile.kilobits_per_second)
                }
            };
        }
        let directions = random.one(&[&[Direction::Up][..], &[Direction::Down], &[Direction::Up, Direction::Down]]);
        let role = random.one(&[Role::Leader, Role::Follower]);
        description += &format!("{directions:?} at the {role:?}").to_lowercase();
        Fault { profile, directions, role, description }
    }

    /// Distance is no fault, so a sender to a pool stays at a far node. Each of its frames then waits for round trips.
    fn percent_min(&self, camera: &Camera, victim: u64) -> f64 {
        let is_steady = self.profile.loss_percent == 0 && self.profile.jitter.is_zero();
        if !(is_steady && camera.sends_to_pool && camera.node == victim) {
            return PERCENT_MIN;
        }
        let round_trip = self.profile.round_trip / 2 * self.directions.len() as u32;
        PERCENT_MIN * FRAMES.interval.div_duration_f64(FRAMES.interval.max(ROUND_TRIPS_MAX * round_trip))
    }
}

/// Each camera keeps about as many frames as beside the victim's death.
pub fn drawn_fault(context: &ScenarioContext) -> Result<String, Problem> {
    let seed = context.name.strip_prefix(PREFIX).and_then(|seed| seed.parse().ok()).expect("its name has the seed");
    let fault = Fault::draw(seed);
    let mut scene = Scene::start_with(context, fault.role, "--segment-bytes=4M", false)?;
    let cameras = Cameras::start(&mut scene, FRAMES)?;
    pass(6);
    let line = scene.site.slow_down(scene.victim_host(), SOUND)?;
    for &direction in fault.directions {
        line.set_direction(direction, fault.profile);
    }
    pass(20);
    let during = watch(15);
    let status = verdict(&troubles(&scene.nodes)?);
    let victim = scene.victim;
    let ring = scene.nodes.status(victim)?.ring;
    let far = Vec::from_iter(ring.members().iter().filter(|member| member.far).map(|member| member.node.0));
    line.set_profile(SOUND);
    let judged = cameras.judge_beside_dead(&mut scene, &during, |camera| fault.percent_min(camera, victim));
    let describe = |seen| format!("{seen}; {}; status: {status}; far: {far:?}", fault.description);
    judged.map(describe).map_err(|Problem(seen)| Problem(describe(seen)))
}
