"""A program that runs as another user. ``netns/test_scripts_under_systemd.py`` tests the rights."""

import asyncio
import os
import pwd
import threading

from carp_sidecar.runtime import users
from carp_sidecar.runtime.subprocesses import run_program


def run(user, *argv, timeout_s=10):
    return asyncio.run(run_program(argv or ["true"], timeout_s=timeout_s, user=user))


def test_the_own_user_needs_no_rights_and_gets_its_variables(monkeypatch):
    monkeypatch.setattr(users, "_may_switch_user", lambda: False)
    own = pwd.getpwuid(os.geteuid())
    assert run(own.pw_name, "sh", "-c", "echo $HOME $LOGNAME").last_line == f"{own.pw_dir} {own.pw_name}"


def test_a_program_does_not_start_for_an_unknown_user(tmp_path):
    outcome = run("no-such-user", "touch", str(tmp_path / "ran"))
    assert outcome.failure == "this host has no user no-such-user; create the user, or correct exec.user"
    assert not (tmp_path / "ran").exists()


def test_an_account_that_was_found_needs_no_directory_any_more(monkeypatch):
    name = pwd.getpwuid(os.geteuid()).pw_name
    assert not run(name).failure
    monkeypatch.setattr(users, "find_account", lambda _: None)
    assert not run(name).failure


def test_a_lookup_that_hangs_ends_at_the_timeout_and_is_not_repeated(monkeypatch):
    released = threading.Event()
    names = []

    def hang(name):
        names.append(name)
        released.wait(30)

    monkeypatch.setattr(users, "find_account", hang)
    try:
        assert [run("remote", timeout_s=0.05).timed_out for _ in range(2)] == [True, True]
        assert names == ["remote"]
    finally:
        released.set()
