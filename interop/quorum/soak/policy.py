"""Changes users, limit rules and settings, and checks that each member enforces the result."""

from collections.abc import Iterator

from harness import wire
from harness.access_rules import Login

from .deployment import Deployment
from .host import Host
from .journal import within

USER, BLOCKABLE = "guest", ("batch", "batch-password")
ANSWER_TIMEOUT_S = 10


def admits(host: Host, login: Login) -> bool:
    try:
        with host.session(login) as session:
            session.call(wire.GET, wire.reading("/"))
    except (wire.Gone, wire.Refused):
        return False
    return True


class Policy:
    def __init__(self, site: Deployment) -> None:
        self.site = site
        self.passwords: list[str] = []
        self.has_user = self.is_blocked = False
        self.max_session_timeout_ms = 40_000
        if site.profile.users:
            site.retry("passwd", BLOCKABLE[0], input=BLOCKABLE[1])
            self.change_password()

    def change_password(self) -> None:
        self.passwords.append(f"password-{len(self.passwords)}")
        self.site.retry("passwd", USER, input=self.passwords[-1])
        self.has_user = True

    def remove_user(self) -> None:
        if not self.has_user:
            self.change_password()
        self.site.retry("user", "remove", USER)
        self.has_user = False

    def toggle_block(self) -> None:
        if self.is_blocked:
            self.remove_rule(f"sasl:{BLOCKABLE[0]}")
        else:
            self.site.retry("limit", "set", f"sasl:{BLOCKABLE[0]}", "--block")
        self.is_blocked = not self.is_blocked

    def remove_rule(self, subject: str) -> None:
        self.site.retry("limit", "rm", subject, is_done=lambda: self._is_unlisted("limit", subject))

    def change_setting(self) -> None:
        self.max_session_timeout_ms += 1
        self.site.retry("reload", "--set", f"maxSessionTimeout={self.max_session_timeout_ms}")

    def _is_unlisted(self, command: str, name: str) -> bool:
        done = self.site.run(command, "list")
        return done.returncode == 0 and name not in done.stdout

    def violations(self, host: Host) -> Iterator[str]:
        expected: dict[Login, bool] = {None: not self.site.profile.logins_required}
        if self.site.profile.users:
            expected |= {(USER, password): False for password in self.passwords[-2:]}
            expected |= {(USER, self.passwords[-1]): self.has_user, BLOCKABLE: not self.is_blocked}
        for login, is_valid in expected.items():
            # An election also closes connections, so a valid login may try again. An invalid one must never succeed.
            if within(ANSWER_TIMEOUT_S * is_valid, lambda: admits(host, login)) != is_valid:
                yield f"{host} {'refuses' if is_valid else 'admits'} the login {login}"
        with host.session(self.site.login, timeout_ms=2 * self.max_session_timeout_ms) as session:
            if session.timeout_ms != self.max_session_timeout_ms:
                yield f"{host} has maxSessionTimeout={session.timeout_ms} instead of {self.max_session_timeout_ms}"
