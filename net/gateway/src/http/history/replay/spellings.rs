//! A replay's key contains its filter. The Python module of 0.2.0 wrote `True` and `7.0` there, where later ones write
//! `true` and `7`. Both select the same images, so they must share their progress.

use std::collections::BTreeMap;

use client::Forward;
use proto::spelling::{is_same_value, other_spelling};
use proto::versions::Version;

use crate::shared::problem::Problem;
use crate::shared::viewer::Viewer;

/// Of one filter: enough for four such labels. Asking for each costs a commit.
const SPELLINGS_MAX: usize = 16;

pub type Labels = BTreeMap<String, String>;

/// The spelling of a filter's labels under which its replay has begun; otherwise the given one.
pub async fn as_begun(
    viewer: &Viewer,
    given: Labels,
    forward_of: impl Fn(&Labels) -> Forward,
) -> Result<Labels, Problem> {
    let spellings = spellings_of(&given);
    let mut client = viewer.caller.client()?;
    if spellings.len() == 1 || client.status().await?.enabled < Version::BOOLEANS {
        return Ok(given);
    }
    for labels in spellings {
        let forward = forward_of(&labels);
        if client.forward(&forward, &[]).await.map_err(Problem::of_history)?.upto.0 > 0 {
            return Ok(labels);
        }
    }
    Ok(given)
}

/// The given one comes first.
fn spellings_of(given: &Labels) -> Vec<Labels> {
    let mut spellings = vec![given.clone()];
    for (key, value) in given {
        let fraction = format!("{value}.0");
        let other = match other_spelling(value) {
            Some(other) => other,
            None if is_same_value(value, &fraction) => fraction.as_str(),
            None => continue,
        };
        for mut labels in spellings.clone() {
            labels.insert(key.clone(), other.to_owned());
            spellings.push(labels);
        }
        spellings.truncate(SPELLINGS_MAX);
    }
    spellings
}
