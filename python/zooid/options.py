"""TLS and SASL options."""

from __future__ import annotations

import os
from dataclasses import dataclass, field

Path = str | os.PathLike[str]


@dataclass(frozen=True)
class Tls:
    """TLS settings. Files can be PEM, PKCS12 or JKS, and are reloaded when they change."""

    #: The trusted CA certificates.
    ca: Path
    #: The client certificate. The file also contains the private key unless `key` is set.
    cert: Path | None = None
    #: The private key of the client.
    key: Path | None = None
    #: The password of the private key.
    password: str | None = field(default=None, repr=False)
    #: The password of the `ca` file.
    ca_password: str | None = field(default=None, repr=False)
    #: Whether to verify the server's host name.
    check_name: bool = True


@dataclass(frozen=True)
class Login:
    """SASL credentials."""

    user: str | None = None
    password: str | None = field(default=None, repr=False)
    #: `DIGEST-MD5`, `SCRAM-SHA-256` (Zooid servers only) or `GSSAPI` (Kerberos).
    mechanism: str = "DIGEST-MD5"
    #: The Kerberos keytab. Without it, the ticket cache of `kinit` is used.
    keytab: str | None = None
    #: The Kerberos service name of the servers.
    service: str = "zookeeper"
