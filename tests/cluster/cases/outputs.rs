//! What a worker adds to its results.

use std::time::Duration;

use heliograph::working::worker::{Outcome, Output};
use heliograph::{Client, Description, Details, Ending, Image, RouteRule, Sender, Worker};
use proto::ids::InboxSeq;

use crate::handlers::Fixture;
use crate::setup::TIMEOUT;

const IMAGE: &[u8] = b"raw picture";

impl Fixture {
    fn shoot(&self, to: &str) {
        let details = Details::default().with_path("day/cat.raw").unwrap().with_modified_ns(7);
        let details = details.with_content_type("image/x-raw").unwrap().with_label("line", "3").unwrap();
        let image = Image::from_bytes(IMAGE.to_vec(), "").description(Description::new("", details).unwrap());
        Sender::connect(self.options(), "camera").unwrap().send(image.to([to])).unwrap();
    }

    /// Runs the script for the images of a pool, and returns what the worker said.
    fn drain(&self, words: &str, script: &str) -> String {
        self.helio(&format!("work {words}"), &["--", "sh", "-c", script]).stderr
    }

    fn route(&self, name: &str, to: &str) {
        Client::new(self.options()).unwrap().change_route(name, |route| _ = route.add(&RouteRule::to([to]))).unwrap();
    }

    /// What the nodes know of each image: path, origin, time, type, and labels other than `input`.
    fn listed(&self, name: &str) -> Vec<String> {
        let page = Client::new(self.options()).unwrap().waiting(name, InboxSeq(0), true).unwrap();
        let line = |name: &str, details: &Details| {
            let mut words = vec![details.path().unwrap_or(name).to_owned()];
            words.extend(details.origin().map(str::to_owned));
            words.extend(details.modified_ns().map(|ns| ns.to_string()));
            words.extend(details.content_type().map(str::to_owned));
            let labels = details.labels().filter(|(key, _)| *key != "input");
            words.extend(labels.map(|(key, value)| format!("{key}={value}")));
            words.join(" ")
        };
        page.images.iter().map(|image| line(&image.name, &image.details)).collect()
    }

    /// Receives so many images, and acknowledges each.
    fn received(&self, name: &str, count: usize) -> Vec<Vec<u8>> {
        let mut inbox = heliograph::Inbox::open(self.options(), name).unwrap();
        let receive = |_| {
            let image = inbox.receive(TIMEOUT).unwrap().unwrap();
            inbox.acknowledge(image.head.seq).unwrap();
            image.bytes
        };
        (0..count).map(receive).collect()
    }

    fn first_bytes(&self, name: &str) -> Vec<u8> {
        heliograph::Inbox::open(self.options(), name).unwrap().receive(TIMEOUT).unwrap().unwrap().bytes
    }
}

#[test]
fn origin_time_and_labels_last_through_a_chain_of_pools() {
    let fixture = Fixture::new();
    fixture.helio("register crop --pool --attempts 1", &[]);
    fixture.helio("register count --pool --attempts 1", &[]);
    fixture.route("next", "crop");
    fixture.shoot("detect");
    let script = r#"echo spoilt >{}; echo '{"line": 4, "box": {"x": 0.5}, "@type": "image/x-cat"}'"#;
    fixture.drain("detect --pass-on --result-to next --label model=v2", script);
    assert_eq!(fixture.listed("crop"), ["day/cat.raw camera 7 image/x-cat box.x=0.5 line=4 model=v2"]);

    let script = r#"cat; echo "model=$HELIO_IMAGE_ORIGIN" >$HELIO_RESULT_LABELS; cd $HELIO_OUTPUTS
        cp {} a; echo GIF89a >b.png; printf 'line=5\r\n@name=ear.png' >b.png.labels"#;
    fixture.drain("crop --result-to count --outputs-to review --result-name {stem}.json", script);
    assert_eq!(fixture.listed("count"), ["day/cat.json camera 7 application/json box.x=0.5 line=4 model=camera"]);

    let mut worker = fixture.worker("count", "review");
    worker.run_until_idle(Duration::from_millis(100), |_, _| Ok(Some(b"1".to_vec()))).unwrap();
    let expected = [
        "day/a camera 7 box.x=0.5 line=4 model=v2 output=1 output_of=crop",
        "day/ear.png camera 7 image/gif box.x=0.5 line=5 model=v2 output=2 output_of=crop",
        "day/cat.json camera 7 box.x=0.5 line=4 model=camera",
    ];
    assert_eq!(fixture.listed("review"), expected);
    assert_eq!(fixture.first_bytes("review"), IMAGE);
}

/// Each output must be accepted before the result is sent.
#[test]
fn image_stays_unless_all_that_its_command_made_is_accepted() {
    let fixture = Fixture::new();
    let pass = "--pass-on --result-to review";
    let cases = [
        (pass, "echo loading", "line 1 has no '='"),
        (pass, "cp {} $HELIO_OUTPUTS; echo @name=../a", "without a directory"),
        (pass, "mkfifo $HELIO_RESULT_LABELS", "not a regular file"),
        (pass, "mkdir $HELIO_OUTPUTS/a", "not a regular file"),
        (pass, "touch $HELIO_OUTPUTS/a", "output 1 is empty"),
        ("--jobs 1", "cp {} $HELIO_OUTPUTS", "needs --result-to"),
    ];
    for (flags, script, reason) in cases {
        fixture.shoot("detect");
        let said = fixture.drain(&format!("detect {flags}"), script);
        assert!(said.contains(reason), "{said}");
    }
    let mut worker = fixture.worker("detect", "review");
    for receiver in ["nobody", "no name"] {
        fixture.shoot("detect");
        let job = worker.take(TIMEOUT).unwrap().unwrap();
        let ending = worker.finish(&job, Outcome::pass_on().output(Output::new(vec![1]).to([receiver])));
        assert!(matches!(ending, Ok(Ending::Fault(_))), "{ending:?}");
    }
    assert_eq!(fixture.waiting("detect"), cases.len() as u64 + 2);
    assert_eq!(fixture.waiting("review"), 0);
}

#[test]
fn outputs_that_come_back_to_their_pool_get_none_of_their_own() {
    let fixture = Fixture::new();
    fixture.helio("register other --pool", &[]);
    fixture.route("line", "detect");
    let refusal = Worker::open(fixture.options(), "line").unwrap_err().to_string();
    assert!(refusal.contains("is a route"), "{refusal}");
    fixture.shoot("line");
    let crop = || fixture.drain("detect --outputs-to line,other", "cp {} $HELIO_OUTPUTS");
    assert!(crop().contains("would never end"));
    fixture.drain("other --result-to line", "cat");
    assert!(crop().contains("would never end"));
    assert_eq!([fixture.waiting("detect"), fixture.waiting("other")], [2, 0]);
}

/// An unsealed result of a sealed image inherits its details only on request.
#[test]
fn sealed_picture_and_its_details_come_out_only_on_request() {
    let fixture = Fixture::new();
    for pool in ["first", "second"] {
        fixture.helio(&format!("register {pool} --pool --attempts 1 --seal --seal-key {pool}.key"), &[]);
    }
    fixture.shoot("detect");
    fixture.drain("detect --pass-on --result-to first", "echo a=1");
    fixture.drain("first --seal-key first.key --pass-on --result-to second", "echo b=2");
    assert_eq!(fixture.listed("second"), [seal::OUTER_NAME]);

    let words = "second --seal-key second.key --pass-on --result-to review";
    assert!(fixture.drain(words, "true").contains("only to sealed inboxes"));
    assert_eq!(fixture.waiting("review"), 0);
    fixture.helio("retry second --all", &[]);
    fixture.drain(&format!("{words} --reveal-details"), "true");
    assert_eq!(fixture.listed("review"), ["day/cat.raw camera 7 image/x-raw a=1 b=2 line=3"]);
    assert_eq!(fixture.first_bytes("review"), IMAGE);

    fixture.shoot("first");
    let words = "first --seal-key first.key --result-to detect --result-name {stem}.txt --label c=3";
    fixture.drain(words, "echo 1 | tee $HELIO_OUTPUTS/a");
    assert_eq!(fixture.listed("detect"), ["a camera c=3 output=1 output_of=first", "result.txt camera text/plain c=3"]);
}

/// An output is skipped only if the cluster has accepted one of that number with the same bytes, description and
/// receivers.
#[test]
fn second_attempt_loses_no_output_whatever_their_order_or_names() {
    // The first attempt fails after its outputs, since its result is unroutable. Each word is NAME=BYTES.
    for (first, second, expected) in [
        ("a=left", "a=left m=right", "left right"),
        ("a=left", "m=right z=left", "left right left"),
        ("a=blank", "a=blank b=blank", "blank blank"),
        ("b=blank", "a=blank b=blank", "blank blank blank"),
    ] {
        let fixture = Fixture::new();
        fixture.helio("register done", &[]);
        fixture.helio("route add line --label never=set --to done", &[]);
        fixture.shoot("detect");
        for (crops, result_to) in [(first, "line"), (second, "done")] {
            let script = format!("for crop in {crops}; do printf ${{crop#*=}} >$HELIO_OUTPUTS/${{crop%=*}}; done");
            fixture.drain(&format!("detect --pass-on --result-to {result_to} --outputs-to review"), &script);
            fixture.helio("retry detect --all", &[]);
        }
        let count = fixture.waiting("review");
        let mut inbox = heliograph::Inbox::open(fixture.options(), "review").unwrap();
        let crops = (0..count).map(|_| String::from_utf8(inbox.receive(TIMEOUT).unwrap().unwrap().bytes).unwrap());
        assert_eq!(Vec::from_iter(crops).join(" "), expected, "{first}, then {second}");
        assert_eq!([fixture.waiting("detect"), fixture.waiting("done")], [0, 1]);
    }
}

/// A later attempt sends a sealed output again.
#[test]
fn second_attempt_loses_no_sealed_output() {
    let fixture = Fixture::new();
    fixture.helio("register vault --seal --seal-key vault.key", &[]);
    fixture.shoot("detect");
    for (bytes, is_done, waiting) in [(2 << 20, false, 20), (1, true, 41)] {
        let mut worker = fixture.worker("detect", "vault");
        let job = worker.take(TIMEOUT).unwrap().unwrap();
        let outputs = (0..20).map(|number| Output::new(vec![number]));
        let ending = worker.finish(&job, outputs.fold(Outcome::result(vec![0; bytes]), Outcome::output)).unwrap();
        assert_eq!(ending == Ending::Done, is_done, "{ending:?}");
        assert_eq!(fixture.waiting("vault"), waiting);
        fixture.helio("retry detect --all", &[]);
    }
}

/// More outputs and more bytes than are under way together, and than `helio work` keeps in memory.
#[test]
fn many_and_large_outputs_arrive_in_order_before_the_result() {
    let fixture = Fixture::new();
    fixture.shoot("detect");
    let script = "cd $HELIO_OUTPUTS; seq 1100 | split -l 1 -d -a 4 - a; cp a0000 c
        for number in $(seq 10 29); do yes $number | head -c 1048575 >b$number; done";
    fixture.drain("detect --pass-on --result-to review", script);
    let small = (1..=1100).map(|number| format!("{number}\n").into_bytes());
    let large = (10..30).map(|number| format!("{number}\n").repeat(1_048_575 / 3).into_bytes());
    let expected = Vec::from_iter(small.chain(large).chain([b"1\n".to_vec(), IMAGE.to_vec()]));
    assert_eq!(fixture.waiting("review"), expected.len() as u64);
    assert!(fixture.received("review", expected.len()) == expected);
}

#[test]
fn outputs_wait_in_order_for_a_receiver_that_is_full_again_and_again() {
    let fixture = Fixture::new();
    fixture.helio("register review --max-images 3", &[]);
    fixture.shoot("detect");
    let mut worker = fixture.worker("detect", "review");
    let job = worker.take(TIMEOUT).unwrap().unwrap();
    let outputs = (0..40).map(|number| Output::new(vec![number]));
    let outcome = outputs.fold(Outcome::result(vec![40]), Outcome::output);
    let received = std::thread::scope(|scope| {
        let receiver = scope.spawn(|| fixture.received("review", 41));
        assert_eq!(worker.finish(&job, outcome).unwrap(), Ending::Done);
        receiver.join().unwrap()
    });
    assert_eq!(received.concat(), Vec::from_iter(0..=40));
}

/// Giving an image back untouched counts no attempt, so only the cluster knows of its outputs.
#[test]
fn no_output_overtakes_a_refused_one_after_a_worker_was_stopped() {
    let fixture = Fixture::new();
    fixture.route("line", "review");
    fixture.shoot("detect");
    let mut worker = fixture.worker("detect", "review");
    let job = worker.take(TIMEOUT).unwrap().unwrap();
    let sender = Sender::connect(fixture.options(), "stopped").unwrap();
    let place =
        proto::pools::PoolPlace { name: "detect".to_owned(), inbox: job.head.inbox, place: job.head.seq, worker: 0 };
    for (crop, number) in "abc".bytes().zip(1..) {
        let output = Image::from_bytes(vec![crop], "crop").to(["review"]);
        sender.send(output.output_of(place.clone(), number.try_into().unwrap())).unwrap();
    }
    worker.give_back(&job).unwrap();
    let job = worker.take(TIMEOUT).unwrap().unwrap();
    assert_eq!(job.attempt, 1);
    let output = |crop| Output::new(vec![crop]).to([if crop == b'B' { "nobody" } else { "review" }]);
    let outcome = "ABCDE".bytes().map(output).fold(Outcome::result(b".".to_vec()), Outcome::output);
    assert_ne!(worker.finish(&job, outcome).unwrap(), Ending::Done);
    let count = fixture.waiting("review") as usize;
    assert_eq!(fixture.received("review", count).concat(), b"abcA");
}

/// In the last attempts the cluster has had the number of each output, so the worker itself must hold them back.
#[test]
fn no_output_overtakes_a_refused_one_in_any_attempt() {
    let fixture = Fixture::new();
    fixture.shoot("detect");
    let mut worker = fixture.worker("detect", "review");
    for (crops, refused) in [("abcdef", 2), ("abcdef", 5), ("ABCDEF", 1), ("ABcDEF", 6)] {
        let job = worker.take(TIMEOUT).unwrap().unwrap();
        let output = |(at, crop)| Output::new(vec![crop]).to([if at == refused { "nobody" } else { "review" }]);
        let outcome = crops.bytes().enumerate().map(output).fold(Outcome::result(b".".to_vec()), Outcome::output);
        let ending = worker.finish(&job, outcome).unwrap();
        assert_eq!(ending == Ending::Done, refused == 6, "{ending:?}");
        fixture.helio("retry detect --all", &[]);
    }
    let count = fixture.waiting("review") as usize;
    assert_eq!(String::from_utf8(fixture.received("review", count).concat()).unwrap(), "abcdeABDEF.");
}
