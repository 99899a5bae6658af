"""What only a bucket has: credentials, TLS and versions. The Rust tests of folders also run on one."""

import os
import subprocess
from pathlib import Path

import pytest

from archive.plant import ADDRESS, ARCHIVE
from harness.checks import equal

USAGE, REFUSED, UNREACHABLE = 2, 3, 4


def cargo_test(plant, *chosen):
    plant.make_bucket("versioned", is_versioned=True)
    foreign = ("AWS_", "HELIO_INSTANCE_CREDENTIALS", "HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY")
    environment = {name: value for name, value in os.environ.items() if not name.upper().startswith(foreign)}
    environment.update({name: value for name, value in plant.environment.items() if name.startswith("AWS_")})
    environment.update(HELIO_TEST_BUCKET="plant", HELIO_TEST_VERSIONED_BUCKET="versioned")
    command = ["cargo", "test", "--workspace", "--frozen", "--quiet", "--test", *chosen]
    subprocess.run(command, cwd=Path(__file__).parent, env=environment, check=True)
    assert "<Key>" in plant.s3("GET", "plant"), "the tests did not use the bucket"


@pytest.mark.every_store
def test_rust_schedules_pass_on_a_bucket(plant):
    cargo_test(plant, "schedules")


@pytest.mark.every_store
def test_rust_tests_of_the_commands_pass_on_a_bucket(plant):
    cargo_test(plant, "cluster", "archive::")


def refused(plant, archive, code, remedy, **environment):
    """Every command fails with the remedy, and logs no credentials at any level."""
    for command in (
        "archive --create",
        "archive records --to",
        "archive --verify",
        "find --archive",
        "replay --to=records --archive",
        "erase --everywhere --label=site=Köln --yes --archive",
    ):
        said = plant.run(*command.split(), archive, "--log=trace", code=code, **environment).stderr
        assert remedy in said, f"{command}: {said[-1000:]}"


def test_wrong_credentials_are_refused_with_a_remedy_and_never_printed(plant):
    plant.start_cluster()
    sent = plant.fill(20, "--attempts=1")
    # The wrong values contain the right ones, which no output may have.
    refused(plant, ARCHIVE, REFUSED, "AWS_SECRET_ACCESS_KEY", AWS_SECRET_ACCESS_KEY=plant.password + "x")
    refused(plant, ARCHIVE, REFUSED, "AWS_ACCESS_KEY_ID", AWS_ACCESS_KEY_ID=plant.user + "x")
    refused(plant, ARCHIVE, REFUSED, "AWS_SESSION_TOKEN", AWS_SESSION_TOKEN=plant.password)
    refused(plant, "s3://absent/images", REFUSED, "create the bucket")
    plant.s3("PUT", "plant/reports/march.txt", "another program's")
    refused(plant, "s3://plant/reports", USAGE, "holds other files")
    equal(plant.s3("GET", "plant").count("<Key>"), 1)
    equal(plant.waiting(), len(sent))
    plant.run("archive", "--create", ARCHIVE)
    plant.run("archive", "records", "--to", ARCHIVE, "--log=trace")
    plant.check_archive(sent)


def test_https_needs_the_right_authority(plant):
    plant.store.kill()
    request = "openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256"
    for name in ("authority", "other"):
        plant.execute(*f"{request} -subj /CN={name} -keyout {name}.key -out {name}.pem".split())
    plant.execute(
        *f"{request} -subj /CN=store -CA authority.pem -CAkey authority.key".split(),
        *"-addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE".split(),
        *"-keyout certificates/private.key -out certificates/public.crt".split(),
    )
    plant.environment.update(AWS_ENDPOINT_URL=f"https://{ADDRESS}", SSL_CERT_FILE=str(plant.folder / "authority.pem"))
    plant.start_store()
    plant.start_cluster()
    sent = plant.fill(20, "--attempts=1")
    refused(plant, ARCHIVE, UNREACHABLE, "SSL_CERT_FILE", SSL_CERT_FILE="other.pem")
    refused(plant, ARCHIVE, REFUSED, "AWS_ENDPOINT_URL", AWS_ENDPOINT_URL=f"http://{ADDRESS}")
    plant.run("archive", "--create", ARCHIVE)
    plant.run("archive", "records", "--to", ARCHIVE)
    plant.check_archive(sent)


def test_erasing_in_a_versioned_bucket_reports_hidden_versions(plant):
    archive = "s3://versioned/images"
    plant.make_bucket("versioned", is_versioned=True)
    plant.start_cluster()
    plant.fill(20)
    plant.run("archive", "--create", archive)
    plant.run("archive", "records", "--to", archive)
    [image] = plant.find("--archive", archive, "--label=serial=7")
    said = plant.run("erase", "--everywhere", "--archive", archive, "--label=serial=7", "--yes", code=REFUSED).stderr
    assert "hidden, not destroyed" in said, said
    assert image["object"] not in plant.s3("GET", "versioned")
    assert f"<Version><Key>images/{image['object']}" in plant.s3("GET", "versioned?versions=")
    equal(len(plant.find("--archive", archive)), 19)
