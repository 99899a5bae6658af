//! Making a client's key again names the former keys, the command that ends only them, and the rights that it gains.

use std::fs;

use cluster::{Problem, problem};

use crate::fixture::{Fixture, HELIO, ensure, ensure_refused, eventually};

const NARROW: &str = "--receive gallery --no-manage --days 30";

pub fn run(_: bool) -> Result<String, Problem> {
    let fixture = Fixture::make(&[])?;
    let (first, said) = make(&fixture, NARROW)?;
    ensure(!said.contains("former"), || format!("the first key: {said}"))?;
    fs::copy(fixture.file("gallery.pem"), fixture.file("first.pem")).map_err(problem("copy"))?;

    let (second, said) = make(&fixture, NARROW)?;
    ensure(said.contains(&format!("  helio keys revoke {first}\n")), || format!("no command: {said}"))?;
    ensure(!said.contains("more rights"), || format!("the same rights: {said}"))?;
    fixture.run("first", "register gallery")?;

    let before = fs::read(fixture.file("gallery.pem")).map_err(problem("read"))?;
    ensure_refused(fixture.run("admin", "keys client gallery"), "--more-rights")?;
    ensure(fs::read(fixture.file("gallery.pem")).is_ok_and(|now| now == before), || "the file changed".to_owned())?;

    let (third, said) = make(&fixture, "--more-rights")?;
    let gains = "it may send as gallery; it may send to *; it may change or unregister gallery (no --no-manage); \
                 it never expires (no --days)\n";
    ensure(said.contains(gains), || format!("no gains: {said}"))?;
    eventually(|| {
        let listed = fixture.run("admin", "keys list")?;
        let ids: Vec<&str> = listed.lines().skip(1).filter_map(|line| line.split_whitespace().nth(1)).collect();
        let newest: Vec<&str> = listed.lines().filter(|line| line.contains("newest")).collect();
        let is_marked = newest.len() == 1 && newest[0].contains(&third);
        ensure(ids == [first.as_str(), second.as_str(), third.as_str()] && is_marked, || listed.clone())
    })?;

    let command = said.lines().find_map(|line| line.strip_prefix("  helio ")).unwrap_or_default();
    let revoked = fixture.run("admin", command)?;
    ensure(revoked.contains(&first) && revoked.contains(&second) && !revoked.contains(&third), || revoked.clone())?;
    eventually(|| ensure_refused(fixture.run("first", "register gallery"), "revoked"))?;
    fixture.run("gallery", "register gallery")?;

    fixture.run("admin", "keys revoke gallery")?;
    let (_, said) = make(&fixture, "")?;
    ensure(said.contains(&format!("{third} is revoked")) && !said.contains("still work"), || said.clone())?;
    Ok("former keys were named, and ended alone".to_owned())
}

/// Makes the key of `gallery`. Returns its id, which the file and the output must have, and all that the command says.
fn make(fixture: &Fixture, flags: &str) -> Result<(String, String), Problem> {
    let mut command = fixture.command(HELIO, &fixture.file("admin.pem"));
    command.args(["keys", "client", "gallery"]).args(flags.split_whitespace());
    let said = cluster::run(command).ok().said();
    let file = fs::read_to_string(fixture.file("gallery.pem")).map_err(problem("read"))?;
    let id = file.lines().find_map(|line| line.strip_prefix("Id: ")).unwrap_or_default();
    ensure(id.len() == 16 && said.contains(id), || format!("the id {id:?} is not in: {said}"))?;
    Ok((id.to_owned(), said))
}
