"""Generates the chains: each family varies a valid chain along a few dimensions."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import permutations, product
from typing import Any

from .x509 import (BMP, DAY, IA5, NULL, PRINTABLE, TELETEX, TRUE, UTF8, Certificate, Crl, Extension, bits, general_name,
                   integer, name, oid, sequence, tlv)

HOST = "zk1.team.example"
EXPIRED, FUTURE = (-3 * DAY, -2 * DAY), (2 * DAY, 3 * DAY)
POLICY, OTHER_POLICY, ANY_POLICY = "1.2.3.1", "1.2.3.2", "2.5.29.32.0"
UUID = f"2.25.{1 << 127}"


def basic_constraints(is_ca: bool = True, length: int | None = None) -> Extension:
    return Extension("2.5.29.19", sequence(TRUE if is_ca else b"", b"" if length is None else integer(length)), True)


def key_usage(byte: int) -> Extension:
    return Extension("2.5.29.15", bits(byte))


def alternative_names(*names: str) -> Extension:
    return Extension("2.5.29.17", sequence(*map(general_name, names)))


def constraints(text: str, bounds: bytes = b"") -> Extension:
    """Encodes name constraints such as `+DNS:permitted -DNS:excluded`."""
    lists = {tag: [sequence(general_name(word[1:]), bounds) for word in text.split() if word[0] == sign]
             for tag, sign in ((0xA0, "+"), (0xA1, "-"))}
    return Extension("2.5.29.30", sequence(*(tlv(tag, *trees) for tag, trees in lists.items() if trees)), True)


def policies(*ids: str, qualified: bool = False) -> Extension:
    qualifiers = sequence(sequence(oid("1.3.6.1.5.5.7.2.1"), tlv(IA5, b"urn:cps"))) if qualified else b""
    return Extension("2.5.29.32", sequence(*(sequence(oid(one), qualifiers) for one in ids)))


def mapping(source: str, target: str) -> Extension:
    return Extension("2.5.29.33", sequence(sequence(oid(source), oid(target))))


def key_id(key: int) -> Extension:
    return Extension("2.5.29.14", integer(key, 4))


def authority_id(key: int, serial: int | None = None) -> Extension:
    certificate = b"" if serial is None else tlv(0xA1, tlv(0xA4, ROOT.subject)) + integer(serial, 0x82)
    return Extension("2.5.29.35", sequence(integer(key, 0x80), certificate))


def point(label: str) -> bytes:
    return tlv(0xA0, tlv(0xA0, general_name("URI:urn:" + label)))


def distribution_point(*fields: bytes) -> Extension:
    return Extension("2.5.29.31", sequence(sequence(*fields)))


ROOT = Certificate(name("O=Acme,CN=Root CA"), 1, name("O=Acme,CN=Root CA"), 1, 1, (basic_constraints(),))
MIDDLE = replace(ROOT, subject=name("O=Acme,CN=Middle CA"), key=2, serial=2)
LOWER = replace(ROOT, subject=name("O=Acme,CN=Lower CA"), key=4, serial=4).issued_by(MIDDLE)
LEAF = Certificate(name("O=Acme,CN=" + HOST), 3, MIDDLE.subject, 2, 3, (alternative_names("DNS:" + HOST),))
STRANGER = replace(ROOT, subject=name("CN=Other CA"), issuer=name("CN=Other CA"), key=5, issuer_key=5, serial=5)


@dataclass(frozen=True)
class Case:
    name: str
    chain: Sequence[Certificate]
    trust: Sequence[Certificate] = (ROOT,)
    crls: Sequence[Crl] = ()
    host: str = HOST


def linked(title: str, *path: Certificate, host: str = HOST) -> Case:
    """Makes each certificate the issuer of the previous one, and trusts the last."""
    return Case(title, [below.issued_by(above) for below, above in zip(path, path[1:])], path[-1:], host=host)


def at_each_position(title: str, *added: Extension, **changes: Any) -> Iterator[Case]:
    leaf, middle, root = (replace(one.extended(*added), **changes) for one in (LEAF, MIDDLE, ROOT))
    yield Case(f"leaf: {title}", [leaf, MIDDLE])
    yield Case(f"middle: {title}", [LEAF, middle])
    yield Case(f"root: {title}", [LEAF, MIDDLE], [root])
    yield Case(f"trusted leaf: {title}", [leaf], [leaf])


def fields() -> Iterator[Case]:
    for version in (1, 2, 3):
        yield from at_each_position(f"version {version}", version=version, extensions=())
    for serial in (0, -5, 1 << 159, 1 << 255):
        yield from at_each_position(f"serial {serial:x}", serial=serial)
    for digest in ("md5", "sha1"):
        yield from at_each_position(digest, digest=digest)
    yield from at_each_position("expired", validity=EXPIRED)
    yield from at_each_position("not yet valid", validity=FUTURE)
    yield from at_each_position("wrong signature", issuer_key=5)
    for text, tag in product(("O=Acme,CN=Middle CA", "O=ACME,CN= middle  ca", "CN=Middle CA,O=Acme"),
                             (UTF8, PRINTABLE, TELETEX, IA5, BMP)):
        yield Case(f"issuer {text} of type {tag}", [replace(LEAF, issuer=name(text, tag)), MIDDLE])
    for text, critical in product(("", "O=Acme+CN=a", "CN=a+O=Acme", "CN=Zoë"), (False, True)):
        names = replace(LEAF.extensions[0], critical=critical)
        yield linked(f"leaf subject {text!r}, {critical=}", replace(LEAF.extended(names), subject=name(text)), ROOT)
        yield linked(f"CA subject {text!r}, {critical=}", LEAF, replace(MIDDLE.extended(names), subject=name(text)), ROOT)


def extensions() -> Iterator[Case]:
    usages = {"server": "1.3.6.1.5.5.7.3.1", "client": "1.3.6.1.5.5.7.3.2", "any": "2.5.29.37.0", "uuid": UUID}
    variants = {
        **{f"basicConstraints {pair}": basic_constraints(*pair) for pair in product((True, False), (None, 0, 1, 300))},
        **{f"keyUsage {byte:02x}": key_usage(byte) for byte in (0x80, 0x20, 0x08, 0x04, 0x02, 0x86)},
        **{f"extendedKeyUsage {words}": Extension("2.5.29.37", sequence(*(oid(usages[word]) for word in words.split())))
           for words in (*usages, "server client uuid")},
        **{f"nsCertType {byte:02x}": Extension("2.16.840.1.113730.1.1", bits(byte)) for byte in (0x80, 0x40, 0xC0, 0x04)},
        **{f"subjectAltName {other}": alternative_names("DNS:" + HOST, other)
           for other in ("DNS:a_b", "IP:::1", "EMAIL:a@team.example", "URI:spiffe://localhost/a", "UPN:a", "DN:O=Acme",
                         "URI:relative", "EMAIL:")},
        "policies qualified": policies(POLICY, qualified=True),
        "policies repeated": policies(POLICY, POLICY),
        "policyMappings": mapping(POLICY, OTHER_POLICY),
        "policyMappings any": mapping(ANY_POLICY, POLICY),
        "policyConstraints": Extension("2.5.29.36", sequence(integer(0, 0x80))),
        "inhibitAnyPolicy": Extension("2.5.29.54", integer(0), True),
        "nameConstraints": constraints("+DNS:team.example"),
        "subjectKeyIdentifier": key_id(9),
        "authorityKeyIdentifier": authority_id(9),
        "cRLDistributionPoints": distribution_point(point("a")),
        "issuerAltName": Extension("2.5.29.18", sequence(general_name("DNS:ca"))),
        "unknown": Extension("1.2.3.4", NULL),
        "uuid": Extension(UUID, NULL),
    }
    for kind, one in {title.split()[0]: one for title, one in variants.items()}.items():
        variants[f"malformed {kind}"] = replace(one, value=TRUE)
        yield from at_each_position(f"duplicate {kind}", one, one)
    for (title, one), critical in product(variants.items(), (False, True)):
        yield from at_each_position(f"{title}, {critical=}", replace(one, critical=critical))


def name_constraints() -> Iterator[Case]:
    limits = ("+DNS:team.example", "-DNS:corp.example -DNS:localhost", "+DNS:team.example -DNS:" + HOST, "+IP:192.0.2.0/24",
              "-IP:0.0.0.0/0 -IP:::/0", "+DNS:TEAM.example +IP:2001:db8::/32", "+DN:O=Acme", "+DN:O=Other", "-DN:O=acme",
              "+EMAIL:team.example", "+URI:localhost")
    hosts = (HOST, "admin.corp.example", "xteam.example", "localhost", "127.0.0.1", "192.0.2.1", "::1", "2001:db8::1")
    others = ("*.team.example", "Ann B. Smith", "ann@corp.example", "a_b.corp.example", "12345", "10.1", "::ffff:127.0.0.1")
    for limit in limits:
        middle = MIDDLE.extended(constraints(limit))
        for common in hosts + others:
            host = common if common in hosts else HOST
            bare = replace(LEAF, subject=name("O=Acme,CN=" + common), extensions=())
            leaves = {"version 1": replace(bare, version=1), "no names": bare}
            leaves |= {other: bare.extended(alternative_names(other)) for other in ("DNS:" + HOST, "IP:192.0.2.1")}
            for form, leaf in leaves.items():
                yield Case(f"{limit}: CN={common}, {form}", [leaf, middle], host=host)
            yield linked(f"{limit}: CA with CN={common}", LEAF, replace(LOWER, subject=bare.subject), middle, ROOT)
        for other in ("DNS:localhost", "DNS:team.example", "IP:127.0.0.1", "IP:::1", "EMAIL:a@team.example", "UPN:a", "DN:O=Other",
                      "EMAIL:a@corp.example", "URI:spiffe://localhost/a", "URI:spiffe://www.apache.org/a", "URI:urn:a"):
            yield Case(f"{limit}: {other}", [LEAF.extended(alternative_names("DNS:" + HOST, other)), middle])
        for text, tag in product((f"CN=localhost,CN={HOST}", f"CN={HOST},CN=localhost", f"CN=localhost+CN={HOST}",
                                  "E=a@corp.example"), (UTF8, IA5, BMP)):
            leaf = replace(LEAF, subject=name("O=Acme," + text, tag))
            yield Case(f"{limit}: {text} of type {tag}", [leaf, middle])
            yield Case(f"{limit}: {text} of type {tag}, no names", [replace(leaf, extensions=()), middle], host="localhost")
        for inner in limits:
            yield linked(f"{limit}: then {inner}", LEAF, LOWER.extended(constraints(inner)), middle, ROOT)
        for bounds in (integer(1, 0x80), integer(1, 0x81)):
            yield Case(f"{limit}: bounds {bounds.hex()}", [LEAF, MIDDLE.extended(constraints(limit, bounds))])
    middle, root = (one.extended(constraints("+DNS:team.example")) for one in (MIDDLE, ROOT))
    yield linked("wildcard CN outside", replace(LEAF, subject=name("CN=*.corp.example"), extensions=()), middle, ROOT,
                 host="zk1.corp.example")
    for host in hosts[:4]:
        yield Case(f"leading dot: {host}", [LEAF.extended(alternative_names("DNS:" + host)),
                                            MIDDLE.extended(constraints("+DNS:.team.example"))], host=host)
        yield linked(f"root: DNS:{host}", LEAF.extended(alternative_names("DNS:" + host)), root, host=host)
        yield linked(f"root: CN={host}", replace(LEAF, subject=name("CN=" + host), extensions=()), root, host=host)


def certificate_policies() -> Iterator[Case]:
    explicit = Extension("2.5.29.36", sequence(integer(0, 0x80)))
    asserted = {"none": [], "one": [policies(POLICY)], "other": [policies(OTHER_POLICY)], "any": [policies(ANY_POLICY)]}
    for one in (POLICY, ANY_POLICY):
        asserted[f"critical qualified {one}"] = [replace(policies(one, qualified=True), critical=True)]
    rules = {"no rule": [], "explicit": [explicit], "mapped": [explicit, mapping(POLICY, OTHER_POLICY)],
             "mapped from any": [mapping(ANY_POLICY, POLICY)],
             **{f"not any, {critical=}": [explicit, Extension("2.5.29.54", integer(0), critical)] for critical in (False, True)},
             **{f"explicit after {skip}": [Extension("2.5.29.36", sequence(integer(skip, 0x80)))] for skip in (1, 2)}}
    for rule, above, below in product(rules, asserted, asserted):
        chain = [LEAF.extended(*asserted[below]), MIDDLE.extended(*asserted[above], *rules[rule])]
        yield Case(f"{rule}: {above} above {below}", chain)


def paths() -> Iterator[Case]:
    namesake = replace(ROOT, key=6, issuer_key=6, serial=6)
    pool = {"middle": MIDDLE, "expired": replace(MIDDLE, validity=EXPIRED, serial=7), "cross-signed": MIDDLE.issued_by(STRANGER),
            "rekeyed": replace(MIDDLE, key=7, serial=8), "root": ROOT, "cross-signed root": ROOT.issued_by(STRANGER),
            "namesake": namesake, "rollover": replace(ROOT, issuer_key=6, serial=9)}
    stores = {"root": [ROOT], "stranger": [STRANGER], "namesake": [namesake], "all": [namesake, STRANGER, ROOT]}
    for count, store in product(range(4), stores):
        for sent in permutations(pool, count):
            if count < 3 or "middle" in sent:
                yield Case(f"{sent} to {store}", [LEAF, *(pool[one] for one in sent)], stores[store])
    for count in range(9):
        cas = [replace(MIDDLE, subject=name(f"CN=CA {number}"), key=10 + number) for number in range(count)]
        leaf, *rest = linked("", LEAF, *cas, ROOT).chain
        yield Case(f"{count} intermediates", [leaf, *rest])
        yield Case(f"{count} intermediates reversed", [leaf, *reversed(rest)])
    for length, position, repeated in product((0, 1), (1, 2, 3), (None, 0, 1, 2)):
        path = [LEAF, LOWER, MIDDLE, ROOT]
        path[position] = path[position].extended(basic_constraints(True, length))
        if repeated is not None:
            path[repeated] = replace(path[repeated], subject=path[repeated + 1].subject)
        yield linked(f"path length {length} at {position}, self-issued at {repeated}", *path)
    for serial, key in product((1, 3), (1, 3)):
        yield linked(f"subject of the root, {serial=}, {key=}", replace(LEAF, subject=ROOT.subject, serial=serial, key=key), ROOT)
    for key, serial, has_id, extra in product((1, 2), (None, 1, 2), (False, True), ([], [STRANGER])):
        title = f"authority {key=}, {serial=}, {has_id=}, {len(extra)} unrelated"
        middle, root = (one.extended(key_id(one.key)) if has_id else one for one in (MIDDLE, ROOT))
        yield Case(f"leaf: {title}", [LEAF.extended(authority_id(key, serial)), *extra, middle])
        yield Case(f"middle: {title}", [LEAF, *extra, MIDDLE.extended(authority_id(key, serial))], [root])


def revocation() -> Iterator[Case]:
    scopes = {"point a": point("a"), "leaves": tlv(0x81, b"\xff"), "CAs": tlv(0x82, b"\xff"), "some reasons": bits(0x40, 0x83),
              "attributes": tlv(0x85, b"\xff"), "leaves at point a": point("a") + tlv(0x81, b"\xff")}
    forms: dict[str, dict[str, Any]] = {
        "plain": {}, "version 1": {"version": 1}, "md5": {"digest": "md5"}, "sha1": {"digest": "sha1"},
        "expired": {"validity": EXPIRED}, "future": {"validity": FUTURE}, "clock skew": {"validity": (600, DAY)},
        "no next update": {"validity": (-DAY,)},
        "delta": {"extensions": [Extension("2.5.29.27", integer(1), True)]},
        "renewed CA": {"extensions": [authority_id(9, 9)]},
        "critical extension": {"extensions": [Extension("1.2.3.4", NULL, True)]},
        "critical reason": {"entry_extensions": [Extension("2.5.29.21", integer(1, 0x0A), True)]},
        **{f"only {title}": {"extensions": [Extension("2.5.29.28", sequence(scope), True)]} for title, scope in scopes.items()},
    }
    points = {"no point": [], "point a": [distribution_point(point("a"))], "point b": [distribution_point(point("b"))],
              "point with reasons": [distribution_point(point("a"), bits(0x40, 0x81))],
              "point with issuer": [distribution_point(point("a"), tlv(0xA2, general_name("DN:O=Other")))]}
    for form, place, revoked in product(forms, points, ([9], [9, 3, 2])):
        title = f"{form}, {place}, {revoked=}"
        yield Case(f"leaf: {title}", [LEAF.extended(*points[place]), MIDDLE], crls=[Crl(ROOT), Crl(MIDDLE, revoked, **forms[form])])
        yield Case(f"middle: {title}", [LEAF, MIDDLE.extended(*points[place])], crls=[Crl(ROOT, revoked, **forms[form]), Crl(MIDDLE)])
    for usage in (0x04, 0x86):
        for case in at_each_position(f"keyUsage {usage:02x}", key_usage(usage)):
            yield replace(case, crls=[Crl(ROOT), Crl(MIDDLE)])
    lists = {"root": Crl(ROOT), "middle": Crl(MIDDLE), "expired": Crl(MIDDLE, validity=EXPIRED),
             "namesake": Crl(replace(MIDDLE, key=7), [3])}
    for count in (1, 2, 3):
        for chosen in permutations(lists, count):
            yield Case(f"CRLs {chosen}", [LEAF, MIDDLE], crls=[lists[one] for one in chosen])
    yield Case("trusted leaf: revoked", [LEAF], [LEAF, ROOT], [Crl(MIDDLE, [3])])


FAMILIES = (fields, extensions, name_constraints, certificate_policies, paths, revocation)
