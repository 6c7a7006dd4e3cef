"""The options with which a test deploys the files of `zooid init`."""

from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True)
class Profile:
    """The defaults are those of the reference deployment, which docs/guides/deploy.md produces."""

    name: str
    tls: bool = True
    quorum_sasl: bool = False
    read_only: bool = True
    """As under the Debian package, an operator's command can write to the configuration directory, but the server cannot."""

    def __str__(self) -> str:
        return self.name

    @property
    def init_options(self) -> list[str]:
        return ["--tls"] * self.tls + ["--quorum-sasl"] * self.quorum_sasl

    @property
    def ports(self) -> tuple[int, int, int, int]:
        """The client, quorum, election and HTTP ports."""
        return 2281 if self.tls else 2181, 2888, 3888, 8080

    def server_prefix(self, conf: str | Path) -> list[str]:
        """The words between a host's prefix and a server whose configuration is in `conf`."""
        return read_only_prefix(conf) if self.read_only else []


REFERENCE = Profile("reference")
TLS_AND_SASL = Profile("tls_and_sasl", quorum_sasl=True)
WRITABLE = Profile("writable", read_only=False)
PLAIN = Profile("plain", tls=False, read_only=False)


def read_only_prefix(directory: str | Path) -> list[str]:
    """Runs a command that cannot write to a directory. It must follow a prefix that creates a mount namespace."""
    return ["sh", "-c", 'mount --bind -o ro "$0" "$0" && exec "$@"', str(directory)]
