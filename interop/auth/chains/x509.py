"""Encodes certificates and CRLs, including those that a CA tool would refuse to issue."""

from __future__ import annotations

import base64
import functools
import hashlib
import ipaddress
import math
import time
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace

UTF8, PRINTABLE, TELETEX, IA5, BMP = 0x0C, 0x13, 0x14, 0x16, 0x1E
TRUE, NULL = b"\x01\x01\xff", b"\x05\x00"
DAY = 86_400
NOW = time.time()

ATTRIBUTES = {"CN": "2.5.4.3", "O": "2.5.4.10", "E": "1.2.840.113549.1.9.1"}
DIGESTS = {"md5": (4, "1.2.840.113549.2.5"), "sha1": (5, "1.3.14.3.2.26"), "sha256": (11, "2.16.840.1.101.3.4.2.1")}
"""The last arc of each RSA signature algorithm, and the identifier of its digest."""


def tlv(tag: int, *parts: bytes) -> bytes:
    body = b"".join(parts)
    digits = len(body).to_bytes(4).lstrip(b"\0")
    return bytes([tag, len(body)] if len(body) < 0x80 else [tag, 0x80 | len(digits), *digits]) + body


def sequence(*parts: bytes) -> bytes:
    return tlv(0x30, *parts)


def integer(value: int, tag: int = 2) -> bytes:
    return tlv(tag, value.to_bytes(value.bit_length() // 8 + 1, signed=True))


@functools.cache
def oid(dotted: str) -> bytes:
    first, second, *rest = map(int, dotted.split("."))
    return tlv(6, bytes(arc >> shift & 0x7F | (0x80 if shift else 0)
                        for arc in (first * 40 + second, *rest) for shift in reversed(range(0, arc.bit_length() or 1, 7))))


def bits(byte: int, tag: int = 3) -> bytes:
    return tlv(tag, bytes([(byte & -byte).bit_length() - 1, byte]))


def timestamp(offset_s: int) -> bytes:
    return tlv(0x17, time.strftime("%y%m%d%H%M%SZ", time.gmtime(NOW + offset_s)).encode())


def name(text: str, tag: int = UTF8) -> bytes:
    """Encodes `O=Acme,CN=a+CN=b`, with the most specific part last."""
    def attribute(pair: str) -> bytes:
        kind, value = pair.split("=")
        return sequence(oid(ATTRIBUTES[kind]), tlv(tag, value.encode("utf-16-be" if tag == BMP else "utf-8")))

    return sequence(*(tlv(0x31, *map(attribute, part.split("+"))) for part in text.split(",") if part))


def general_name(text: str) -> bytes:
    kind, value = text.split(":", 1)
    if kind == "IP":
        network = ipaddress.ip_network(value)
        return tlv(0x87, network.network_address.packed, network.netmask.packed if "/" in value else b"")
    if kind == "DN":
        return tlv(0xA4, name(value))
    if kind == "UPN":
        return tlv(0xA0, oid("1.3.6.1.4.1.311.20.2.3"), tlv(0xA0, tlv(UTF8, value.encode())))
    return tlv({"EMAIL": 0x81, "DNS": 0x82, "URI": 0x86}[kind], value.encode())


@functools.cache
def prime(index: int) -> int:
    """Returns distinct primes of 129 bits that suit the public exponent."""
    candidate = (1 << 128) + (index << 100) + 1
    while pow(2, candidate - 1, candidate) != 1 or candidate % 65537 == 1:
        candidate += 2
    return candidate


def factors(key: int) -> list[int]:
    """Returns the private half of a numbered RSA key. Many small factors are insecure, but sign quickly in Python."""
    return [prime(16 * key + index) for index in range(16)]


def algorithm(digest: str) -> bytes:
    return sequence(oid(f"1.2.840.113549.1.1.{DIGESTS[digest][0]}"), NULL)


@functools.cache
def signed(body: bytes, key: int, digest: str) -> bytes:
    modulus = math.prod(factors(key))
    size = (modulus.bit_length() + 7) // 8
    info = sequence(sequence(oid(DIGESTS[digest][1]), NULL), tlv(4, hashlib.new(digest, body).digest()))
    message = int.from_bytes(b"\1" + (b"\0" + info).rjust(size - 2, b"\xff"))
    signature = sum(pow(message, pow(65537, -1, p - 1), p) * (modulus // p) * pow(modulus // p, -1, p) for p in factors(key))
    return sequence(body, algorithm(digest), tlv(3, b"\0", (signature % modulus).to_bytes(size)))


def pem(label: str, blocks: Iterable[bytes]) -> str:
    return "".join(f"-----BEGIN {label}-----\n{base64.encodebytes(der).decode()}-----END {label}-----\n" for der in blocks)


@dataclass(frozen=True)
class Extension:
    id: str
    value: bytes
    critical: bool = False

    def der(self) -> bytes:
        return sequence(oid(self.id), TRUE if self.critical else b"", tlv(4, self.value))


def extension_list(extensions: Sequence[Extension]) -> bytes:
    return sequence(*(one.der() for one in extensions)) if extensions else b""


@dataclass(frozen=True)
class Certificate:
    subject: bytes
    key: int
    issuer: bytes
    issuer_key: int
    serial: int
    extensions: tuple[Extension, ...] = ()
    version: int = 3
    validity: tuple[int, int] = (-9 * DAY, 9 * DAY)
    digest: str = "sha256"

    def extended(self, *added: Extension) -> Certificate:
        """Adds extensions, which replace those of the same type."""
        kept = [old for old in self.extensions if all(old.id != new.id for new in added)]
        return replace(self, extensions=(*kept, *added))

    def issued_by(self, issuer: Certificate) -> Certificate:
        return replace(self, issuer=issuer.subject, issuer_key=issuer.key)

    def der(self) -> bytes:
        key = sequence(integer(math.prod(factors(self.key))), integer(65537))
        body = sequence(
            tlv(0xA0, integer(self.version - 1)) if self.version > 1 else b"",
            integer(self.serial), algorithm(self.digest), self.issuer, sequence(*map(timestamp, self.validity)), self.subject,
            sequence(sequence(oid("1.2.840.113549.1.1.1"), NULL), tlv(3, b"\0", key)),
            tlv(0xA3, extension_list(self.extensions)) if self.extensions else b"")
        return signed(body, self.issuer_key, self.digest)


@dataclass(frozen=True)
class Crl:
    issuer: Certificate
    revoked: Sequence[int] = ()
    extensions: Sequence[Extension] = ()
    entry_extensions: Sequence[Extension] = ()
    version: int = 2
    validity: Sequence[int] = (-DAY, DAY)
    digest: str = "sha256"

    def der(self) -> bytes:
        entries = [sequence(integer(serial), timestamp(-DAY), extension_list(self.entry_extensions)) for serial in self.revoked]
        extensions = extension_list([Extension("2.5.29.20", integer(2)), *self.extensions])
        body = sequence(
            integer(1) if self.version > 1 else b"", algorithm(self.digest), self.issuer.subject, *map(timestamp, self.validity),
            sequence(*entries) if entries else b"", tlv(0xA0, extensions) if self.version > 1 else b"")
        return signed(body, self.issuer.key, self.digest)
