//! The links of `helio console`: each works once, and its token ends when it should.

use std::net::SocketAddr;
use std::thread;

use cluster::{Problem, http, problem};
use gateway::ConsoleToken;
use heliograph::{Client, SignInKey};
use proto::key_restrictions::DERIVED_MAX;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::fixture::{Fixture, TIMEOUT, await_success, ensure, ensure_refused, eventually};

const REDEEM: &str = "POST /v1/sign-in/link";
const RIGHTS: &str = "GET /v1/rights";

pub fn run(_: bool) -> Result<String, Problem> {
    let fixture = Fixture::make(&[])?;
    fixture.client("anna", &["--receive", "review"])?;
    let first = fixture.gateway(fixture.cluster.options_of(1, TIMEOUT))?;
    let second = fixture.gateway(fixture.cluster.options_of(2, TIMEOUT))?;
    for holder in ["admin", "anna"] {
        link_works_once(&fixture, holder, [first.address(), second.address()])?;
    }
    token_ends_with_the_command(&fixture, first.address())?;
    key_has_few_sign_ins_and_ends_only_its_own(&fixture)?;
    sign_ins_end_with_their_key(&fixture, first.address())?;
    Ok("links work once, and tokens end".to_owned())
}

fn link_works_once(fixture: &Fixture, holder: &str, gateways: [SocketAddr; 2]) -> Result<(), Problem> {
    let gateway = gateways[0];
    let code = &link(fixture, holder)?;
    for line in [RIGHTS, "GET /v1/inboxes", "PUT /v1/inboxes/review"] {
        expect(gateway, line, code, 403)?;
    }
    let answers = thread::scope(|scope| {
        let racers = gateways.map(|gateway| scope.spawn(move || redeem(gateway, code)));
        racers.map(|racer| racer.join().expect("it does not panic"))
    });
    let ([Ok(token), lost] | [lost, Ok(token)]) = answers else { return Err(Problem("nobody got in".to_owned())) };
    ensure_refused(lost, "used before")?;
    let rights = expect(gateway, RIGHTS, &token, 200)?;
    ensure(rights["administer"] == (holder == "admin"), || format!("{holder}: {rights}"))?;
    expect(gateway, REDEEM, code, 403)?;
    expect(gateway, REDEEM, &token, 400)?;
    let answer = expect(gateways[1], "DELETE /v1/sign-in", &token, 200)?;
    ensure(answer["is_revoked"] == true, || answer.to_string())?;
    await_end(gateway, &token)
}

fn token_ends_with_the_command(fixture: &Fixture, gateway: SocketAddr) -> Result<(), Problem> {
    let signals = [Signal::INT, Signal::TERM, Signal::HUP, Signal::QUIT, Signal::USR1, Signal::ALARM];
    for (signal, holder) in signals.into_iter().zip(["admin", "anna"].into_iter().cycle()) {
        let log = format!("console-{}", signal.as_raw());
        let mut console = fixture.start(holder, "console", &log)?;
        let token = redeem(gateway, &code_in(&fixture.await_text(&log, "Ctrl-C")?))?;
        let pid = Pid::from_raw(console.id() as i32).expect("a child has one");
        // A second signal must not cut the revocation short.
        kill_process(pid, signal).map_err(problem("signal"))?;
        console.terminate().map_err(problem("signal"))?;
        await_success(&mut console)?;
        await_end(gateway, &token)?;
    }
    Ok(())
}

fn key_has_few_sign_ins_and_ends_only_its_own(fixture: &Fixture) -> Result<(), Problem> {
    let mut administrator = fixture.administrator()?;
    let mut client = Client::new(fixture.client("busy", &[])?).map_err(problem("client"))?;
    let foreign = SignInKey::random();
    administrator.sign_in(&foreign).map_err(problem("sign in"))?;
    ensure_refused(client.sign_in(&foreign), "taken")?;
    ensure(!client.sign_out(&foreign).map_err(problem("sign out"))?, || "it ended another's".to_owned())?;
    for _ in 0..DERIVED_MAX + 2 {
        client.make_sign_in_link(&SignInKey::random()).map_err(problem("link"))?;
    }
    let count = administrator.keys().map_err(problem("list"))?.iter().filter(|key| key.parent.is_some()).count();
    ensure(count == DERIVED_MAX + 1, || format!("{count} sign-ins"))
}

fn sign_ins_end_with_their_key(fixture: &Fixture, gateway: SocketAddr) -> Result<(), Problem> {
    fixture.client("deputy", &["--admin"])?;
    let of_page = ConsoleToken::make(&mut fixture.administrator()?).map_err(problem("sign in"))?;
    for holder in ["anna", "admin"] {
        let unused = link(fixture, holder)?;
        let token = redeem(gateway, &link(fixture, holder)?)?;
        fixture.run("deputy", &format!("keys revoke --file {holder}.pem"))?;
        await_end(gateway, &token)?;
        expect(gateway, REDEEM, &unused, 403)?;
    }
    await_end(gateway, &of_page.token)
}

fn link(fixture: &Fixture, holder: &str) -> Result<String, Problem> {
    Ok(code_in(&fixture.run(holder, "console --url https://pictures.example")?))
}

fn code_in(text: &str) -> String {
    text.split("/sign-in/").nth(1).unwrap_or_default().chars().take(64).collect()
}

fn redeem(gateway: SocketAddr, code: &str) -> Result<String, Problem> {
    Ok(expect(gateway, REDEEM, code, 201)?["token"].as_str().unwrap_or_default().to_owned())
}

fn await_end(gateway: SocketAddr, token: &str) -> Result<(), Problem> {
    eventually(|| expect(gateway, RIGHTS, token, 403)).map(drop)
}

fn expect(gateway: SocketAddr, line: &str, token: &str, status: u16) -> Result<Value, Problem> {
    let answer = http::ask(gateway, line, &[("Authorization", &format!("Bearer {token}"))], b"")?;
    let body: Value = serde_json::from_slice(&answer.body).map_err(problem(line))?;
    ensure(answer.status == status, || format!("{line}: {} {body}", answer.status)).map(|()| body)
}
