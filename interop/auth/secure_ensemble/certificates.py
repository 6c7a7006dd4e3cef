"""An authority of its own for each ensemble, by openssl: files that Apache ZooKeeper and Zooid read alike."""

import os
import ssl
import subprocess
from collections.abc import Sequence

HERE = "IP:127.0.0.1,DNS:localhost"
"""What the certificate of a member is for: all are reached at this address."""

SETTINGS = """\
[ca]
default_ca = here
[here]
database = {folder}/index.txt
new_certs_dir = {folder}
default_md = sha256
policy = names
rand_serial = yes
unique_subject = no
[names]
commonName = supplied
[req]
distinguished_name = names
"""

KEY = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes")


def openssl(*words: str) -> None:
    ran = subprocess.run(["openssl", *words], check=False, capture_output=True, text=True)
    if ran.returncode:
        raise RuntimeError(f"openssl {words}: {ran.stderr}")


def read(path: str) -> str:
    with open(path) as file:
        return file.read()


def replace(path: str, text: str) -> None:
    """Puts a file in place in one step, as tools that renew certificates do."""
    with open(path + ".new", "w") as file:
        file.write(text)
    os.replace(path + ".new", path)


class Authority:
    """Who signs. `certificate` is what members trust."""

    def __init__(self, folder: str, name: str = "authority") -> None:
        self.folder = os.path.join(folder, name)
        os.makedirs(self.folder)
        self.settings, self.file, self.key = (os.path.join(self.folder, name) for name in ("cnf", "ca.pem", "ca.key"))
        replace(self.settings, SETTINGS.format(folder=self.folder))
        replace(os.path.join(self.folder, "index.txt"), "")
        openssl("req", "-config", self.settings, "-x509", *KEY, "-keyout", self.key, "-out", self.file,
                "-days", "30", "-subj", "/CN=" + name, "-addext", "basicConstraints=critical,CA:TRUE",
                "-addext", "keyUsage=critical,keyCertSign,cRLSign")
        self.certificate = read(self.file)

    def issue(self, name: str, names: str = HERE, dates: Sequence[str] = ("-days", "30")) -> str:
        """Key and certificate of a member in one PEM text."""
        ends = ("csr", "key", "ext", "pem")
        request, key, extensions, to = (os.path.join(self.folder, f"{name}.{end}") for end in ends)
        replace(extensions, f"subjectAltName={names}\n")
        openssl("req", "-config", self.settings, "-new", *KEY, "-keyout", key, "-out", request, "-subj", "/CN=" + name)
        openssl("ca", "-config", self.settings, "-batch", "-notext", "-cert", self.file, "-keyfile", self.key,
                "-in", request, "-out", to, "-extfile", extensions, *dates)
        return read(key) + read(to)

    def expired(self, name: str) -> str:
        return self.issue(name, dates=("-startdate", "20200101000000Z", "-enddate", "20200201000000Z"))


def shown(text: str) -> bytes:
    """The certificate of a PEM text as a server shows it."""
    begin = "-----BEGIN CERTIFICATE-----"
    return ssl.PEM_cert_to_DER_cert(begin + text.partition(begin)[2])
