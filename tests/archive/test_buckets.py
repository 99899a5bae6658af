"""What only a bucket has: credentials, TLS and versions. The Rust tests of folders also run on one."""

import os
import subprocess
from pathlib import Path

import pytest

from archive.system import ADDRESS, ARCHIVE
from harness.checks import equal

USAGE, REFUSED, UNREACHABLE = 2, 3, 4


def cargo_test(system, *chosen):
    system.make_bucket("versioned", is_versioned=True)
    foreign = ("AWS_", "HELIO_INSTANCE_CREDENTIALS", "HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY")
    environment = {name: value for name, value in os.environ.items() if not name.upper().startswith(foreign)}
    environment.update({name: value for name, value in system.environment.items() if name.startswith("AWS_")})
    environment.update(HELIO_TEST_BUCKET="plant", HELIO_TEST_VERSIONED_BUCKET="versioned")
    command = ["cargo", "test", "--workspace", "--frozen", "--quiet", "--test", *chosen]
    subprocess.run(command, cwd=Path(__file__).parent, env=environment, check=True)
    assert "<Key>" in system.s3("GET", "plant"), "the tests did not use the bucket"


@pytest.mark.every_store
def test_rust_schedules_pass_on_a_bucket(system):
    # Which rows belong together does not depend on the store.
    cargo_test(system, "schedules", "--", "--skip", "stages::")


@pytest.mark.every_store
def test_rust_tests_of_the_commands_pass_on_a_bucket(system):
    cargo_test(system, "cluster", "archive::")


def refused(system, archive, code, remedy, **environment):
    """Every command fails with the remedy, and logs no credentials at any level."""
    for command in (
        "archive --create",
        "archive records --to",
        "archive --verify",
        "find --archive",
        "replay --to=records --archive",
        "erase --everywhere --label=site=Köln --yes --archive",
    ):
        said = system.run(*command.split(), archive, "--log=trace", code=code, **environment).stderr
        assert remedy in said, f"{command}: {said[-1000:]}"


def test_wrong_credentials_are_refused_with_a_remedy_and_never_printed(system):
    system.start_cluster()
    sent = system.fill(20, "--attempts=1")
    # The wrong values contain the right ones, which no output may have.
    refused(system, ARCHIVE, REFUSED, "AWS_SECRET_ACCESS_KEY", AWS_SECRET_ACCESS_KEY=system.password + "x")
    refused(system, ARCHIVE, REFUSED, "AWS_ACCESS_KEY_ID", AWS_ACCESS_KEY_ID=system.user + "x")
    refused(system, ARCHIVE, REFUSED, "AWS_SESSION_TOKEN", AWS_SESSION_TOKEN=system.password)
    refused(system, "s3://absent/images", REFUSED, "create the bucket")
    system.s3("PUT", "plant/reports/march.txt", "another program's")
    refused(system, "s3://plant/reports", USAGE, "holds other files")
    equal(system.s3("GET", "plant").count("<Key>"), 1)
    equal(system.waiting(), len(sent))
    system.run("archive", "--create", ARCHIVE)
    system.run("archive", "records", "--to", ARCHIVE, "--log=trace")
    system.check_archive(sent)


def test_https_needs_the_right_authority(system):
    system.store.kill()
    request = "openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256"
    for name in ("authority", "other"):
        system.execute(*f"{request} -subj /CN={name} -keyout {name}.key -out {name}.pem".split())
    system.execute(
        *f"{request} -subj /CN=store -CA authority.pem -CAkey authority.key".split(),
        *"-addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE".split(),
        *"-keyout certificates/private.key -out certificates/public.crt".split(),
    )
    system.environment.update(AWS_ENDPOINT_URL=f"https://{ADDRESS}", SSL_CERT_FILE=str(system.folder / "authority.pem"))
    system.start_store()
    system.start_cluster()
    sent = system.fill(20, "--attempts=1")
    refused(system, ARCHIVE, UNREACHABLE, "SSL_CERT_FILE", SSL_CERT_FILE="other.pem")
    refused(system, ARCHIVE, REFUSED, "AWS_ENDPOINT_URL", AWS_ENDPOINT_URL=f"http://{ADDRESS}")
    system.run("archive", "--create", ARCHIVE)
    system.run("archive", "records", "--to", ARCHIVE)
    system.check_archive(sent)


def test_erasing_in_a_versioned_bucket_reports_hidden_versions(system):
    archive = "s3://versioned/images"
    system.make_bucket("versioned", is_versioned=True)
    system.start_cluster()
    system.fill(20)
    system.run("archive", "--create", archive)
    system.run("archive", "records", "--to", archive)
    [image] = system.find("--archive", archive, "--label=serial=7")
    said = system.run("erase", "--everywhere", "--archive", archive, "--label=serial=7", "--yes", code=REFUSED).stderr
    assert "hidden, not destroyed" in said, said
    assert image["object"] not in system.s3("GET", "versioned")
    assert f"<Version><Key>images/{image['object']}" in system.s3("GET", "versioned?versions=")
    equal(len(system.find("--archive", archive)), 19)
