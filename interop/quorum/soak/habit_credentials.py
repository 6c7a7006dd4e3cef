"""The habits that the defaults for session passwords and for credentials could harm."""

import re
import shlex
import time
from functools import partial

from harness import wire
from harness.access_rules import public_password
from harness.expect import Failure, require

from .habit_cases import OBSERVATION_S, Habit, Outcome, production
from .habit_sites import TLS, Machine, Site, ZooidSite
from .host import CONFIG, FILES
from .journal import within

RULE = "/billing", "x509:CN=billing:cdrwa"
RELOAD_DELAY_S = 4
"""A member reads a changed password file within two seconds."""


def failure_of(site: Site, *args: object, on: Machine | None = None) -> str | None:
    """Runs a command, and returns its report if it fails."""
    try:
        site.zooid(*args, on=on)
    except Failure as error:
        return " ".join(str(error).split())
    return None


def resume(member: Machine, session: wire.Session, password: bytes | None = None) -> wire.Session:
    return member.connect(None, (session.id, password or session.password))


def stranger_resumes_a_session(site: Site) -> Outcome:
    members = production(site, TLS)
    session = members[0].connect(None)
    is_taken = resume(members[1], session, public_password(session.id)).id == session.id
    return Outcome("takes it over" if is_taken else "is refused", not is_taken)


def secured_ensemble_rolls_back(site: Site, follows_plan: bool) -> Outcome:
    """The ensemble had a subtree ACL when the session began, and has none now. One follower returns to Java."""
    members = sorted(production(site), key=lambda one: one.mode() == "leader")
    site.zooid("subtree-acl", "set", "/billing", "ip:192.0.2.1:cdrwa")
    session = members[-1].connect(None)
    site.zooid("subtree-acl", "remove", "/billing")
    remedy = re.search(r"`zooid (reload --set session[^`]*)`", failure_of(site, "migrate", "plan", "--to", "java") or "")
    if remedy and follows_plan:
        site.zooid(*shlex.split(remedy[1]))
        within(OBSERVATION_S, lambda: resume(members[-1], session).password != session.password)
    session = resume(members[-1], session)
    members[0].stop()
    site.start_java(members[0])
    require(site.all_serve(*members), "Apache ZooKeeper does not join")
    if resume(members[0], session).id == session.id:
        return Outcome("one more step, and the session stays" if remedy else "the session stays", True)
    return Outcome("the session expires, as `migrate plan` has said" if remedy else "the session expires", bool(remedy) and not follows_plan)


def application_certificate_is_tried(site: Site) -> Outcome:
    production(site, TLS)
    site.zooid("tls", "init", "--dir", FILES / "prod/tls", "--client", "search")
    site.zooid("create", RULE[0])
    site.zooid("subtree-acl", "set", *RULE)
    is_denied = failure_of(site, "get", RULE[0], "--cert", FILES / "prod/tls/search.pem") is not None
    return Outcome("is denied" if is_denied else "acts as the administrator", is_denied)


def administrator_passes_a_certificate(site: Site) -> Outcome:
    production(site, TLS)
    command = "user", "list", "--cert", FILES / "prod/tls/admin.pem"
    if not (report := failure_of(site, *command)):
        return Outcome("works", True)
    site.zooid(*command, "--admin-file", FILES / "prod/admin.token")
    names_flag = "--admin-file" in report
    return Outcome(f"fails, {'and names' if names_flag else 'without naming'} `--admin-file`; then works", names_flag)


def old_password_file_returns(site: Site) -> Outcome:
    members = production(site)

    def install(text: str) -> None:
        for member in members:
            (member.conf / "users").write_text(text)
        time.sleep(RELOAD_DELAY_S)

    template = f"leaver:zk-sasl-md5:{1:032x}\n"
    install(template)
    site.zooid("user", "remove", "leaver")
    install("# No users.\n")
    install(template)
    is_back = "leaver" in site.zooid("user", "list")
    return Outcome("the user is back" if is_back else "the user stays removed", not is_back)


def login_is_misspelt(site: Site, value: str) -> Outcome:
    members = site.provide("zk1", "zk2", "zk3")
    site.deploy_plain(members, f"enforce.auth.enabled={value}", "enforce.auth.schemes=digest")
    site.start(*members)
    if site.all_serve(*members):
        return Outcome("serves without a login" if members[0].create("/open") else "requires a login", value == "no")
    is_named = isinstance(site, ZooidSite) and "write true or false" in (failure_of(site, "check-config", CONFIG, on=members[0]) or "")
    return Outcome("does not start, and names the line" if is_named else "does not start", value != "no")


def rule_has_a_wildcard(site: Site) -> Outcome:
    production(site)
    is_refused = failure_of(site, "subtree-acl", "set", "/orders/*", "ip:192.0.2.1:cdrwa") is not None
    return Outcome("is refused" if is_refused else "succeeds, and protects nothing", is_refused)


HABITS = {
    "takeover": Habit("under TLS, a client resumes another's session", stranger_resumes_a_session),
    "rollback-prepared": Habit(
        "a once secured ensemble returns to Java, as planned", partial(secured_ensemble_rolls_back, follows_plan=True), applies_to_java=False
    ),
    "rollback-unprepared": Habit("the same, against the plan", partial(secured_ensemble_rolls_back, follows_plan=False), applies_to_java=False),
    "app-cert": Habit("an administrator tries an application's `--cert`", application_certificate_is_tried, applies_to_java=False),
    "admin-cert": Habit("an administrator's script passes its own `--cert`", administrator_passes_a_certificate, applies_to_java=False),
    "old-users": Habit("a user is removed, and the old password file returns", old_password_file_returns, applies_to_java=False),
    "login-yes": Habit("`enforce.auth.enabled=yes`", partial(login_is_misspelt, value="yes")),
    "login-no": Habit("`enforce.auth.enabled=no`", partial(login_is_misspelt, value="no")),
    "wildcard": Habit("a subtree ACL is set for `/orders/*`", rule_has_a_wildcard, applies_to_java=False),
}
