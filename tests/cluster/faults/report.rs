//! Prints what was tried, and the results.

use cluster::ledger::LedgerFindings;
use cluster::{Problem, ensure};

use crate::case::Outcome;

/// Prints what a part did, and judges it.
pub fn judge(outcome: &Outcome) -> Result<(), Problem> {
    let Outcome { faults, seen, accepted, findings, unsettled, notes, not_run, faults_at_upgrade } = outcome;
    for (fault, count) in faults {
        println!("  {count:>5} x {fault}");
    }
    for (what, count) in seen {
        println!("  {count:>5} . {what}");
    }
    if *accepted > 0 {
        println!("  {accepted} images accepted, {} arrived; {}", findings.received, counts(findings));
    }
    for note in notes {
        println!("  {note}");
    }
    let faults_after_upgrade = faults_at_upgrade.map(|before| outcome.fault_count() - before);
    if let Some(count) = faults_after_upgrade {
        println!("  {count} faults came after the last upgrade");
    }
    for text in unsettled.iter().take(5) {
        println!("  NOT ACCEPTED: {text}");
    }
    if let Some(first) = &findings.first {
        println!("  WRONG: {first}");
    }
    for text in not_run {
        println!("  not run: {text}");
    }
    ensure(findings.wrong() == 0, || counts(findings))?;
    ensure(unsettled.is_empty(), || format!("{} images were not accepted in spite of a majority", unsettled.len()))?;
    ensure(faults_after_upgrade != Some(0), || "no fault came after the upgrade".to_owned())
}

fn counts(findings: &LedgerFindings) -> String {
    let LedgerFindings { lost, duplicates, out_of_order, wrong_bytes, wrong_ids, gaps, unexpected, .. } = findings;
    format!(
        "lost {lost}, duplicates {duplicates}, out of order {out_of_order}, wrong bytes {wrong_bytes}, wrong ids {wrong_ids}, gaps \
         {gaps}, never sent {unexpected}"
    )
}
