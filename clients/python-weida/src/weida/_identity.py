"""Keys, and whom to trust (docs/weida/protocol.md, "Identities")."""

import contextlib
import datetime
import hashlib
import ipaddress
import os
import re
import stat
import tempfile
from pathlib import Path

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes, PublicKeyTypes
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID
from OpenSSL import crypto
from service_identity import CertificateError, VerificationError
from service_identity.cryptography import verify_certificate_hostname, verify_certificate_ip_address

from ._errors import UntrustedError

_MAX_FILE_BYTES = 1 << 20


def check_fingerprint(text: str) -> str:
    if not re.fullmatch(r"sha256:[0-9a-f]{64}", text):
        raise ValueError(f"{text!r} is not a fingerprint: expected sha256: and 64 lower-case hexadecimal digits")
    return text


def fingerprint_of(key: PublicKeyTypes) -> str:
    encoded = key.public_bytes(Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo)
    return "sha256:" + hashlib.sha256(encoded).hexdigest()


def _read(path: str | os.PathLike[str], *, secret: bool = False) -> bytes:
    if secret and (not stat.S_ISREG(mode := os.stat(path).st_mode) or mode & 0o077):
        raise PermissionError(f"{path}: a private key must be in a regular file that only its owner can read (0600)")
    with open(path, "rb") as f:
        data = f.read(_MAX_FILE_BYTES + 1)
    if len(data) > _MAX_FILE_BYTES:
        raise ValueError(f"{path} is larger than 1 MiB")
    return data


def _certificates(path: str | os.PathLike[str]) -> list[x509.Certificate]:
    data = _read(path)
    try:
        return x509.load_pem_x509_certificates(data)
    except ValueError:
        raise ValueError(f"{path} has no valid certificate in PEM format") from None


def _alternative_name(name: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(name))
    except ValueError:
        return x509.DNSName(name)


def _sync_directory(path: Path) -> None:
    fd = os.open(path, os.O_RDONLY)
    try:
        os.fsync(fd)
    finally:
        os.close(fd)


class Identity:
    """A certificate chain and the private key of its leaf. Get one from generate, open or from_files."""

    __slots__ = ("_chain", "_key")
    _chain: list[x509.Certificate]
    _key: PrivateKeyTypes

    @classmethod
    def _of(cls, chain: list[x509.Certificate], key: PrivateKeyTypes) -> Identity:
        identity = cls()
        identity._chain, identity._key = chain, key
        return identity

    @classmethod
    def generate(cls, *names: str) -> Identity:
        """Creates a key in memory. The host names and IP addresses matter only to a peer's ca_file."""
        key = ec.generate_private_key(ec.SECP256R1())
        subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "weida")])
        # Pinning ignores the dates, and a wrong clock must not lock peers out.
        builder = x509.CertificateBuilder(
            subject, subject, key.public_key(), 1, datetime.datetime(1990, 1, 1), datetime.datetime(2100, 1, 1)
        )
        if names:
            builder = builder.add_extension(x509.SubjectAlternativeName(map(_alternative_name, names)), critical=False)
        return cls._of([builder.sign(key, hashes.SHA256())], key)

    @classmethod
    def from_files(cls, chain_file: str | os.PathLike[str], key_file: str | os.PathLike[str]) -> Identity:
        """Reads PEM files of up to 1 MiB, which may be the same. Only its owner may have access to key_file."""
        chain, data = _certificates(chain_file), _read(key_file, secret=True)
        try:
            key = serialization.load_pem_private_key(data, None)
        except (ValueError, TypeError, UnsupportedAlgorithm):
            raise ValueError(f"{key_file} has no unencrypted private key in PEM format") from None
        if fingerprint_of(key.public_key()) != fingerprint_of(chain[0].public_key()):
            raise ValueError(f"the key in {key_file} does not belong to the first certificate in {chain_file}")
        return cls._of(chain, key)

    @classmethod
    def open(cls, directory: str | os.PathLike[str], *names: str) -> Identity:
        """Reads the identity in a directory, as `weida identity --identity DIRECTORY` does.

        If there is none, it creates one for names. Processes that race to do so all get the same.
        """
        folder = Path(directory).absolute()
        created = [p for p in (folder, *folder.parents) if not p.exists()]
        folder.mkdir(0o700, parents=True, exist_ok=True)
        if _others_can_write(folder):
            raise PermissionError(f"{folder}: other users can write to it; make it yours, with mode 0700")
        path = folder / "identity.pem"
        if not os.path.lexists(path):
            with tempfile.NamedTemporaryFile(dir=folder, prefix="identity.pem.") as f:
                f.write(cls.generate(*names)._pem())
                f.flush()
                os.fsync(f.fileno())
                with contextlib.suppress(FileExistsError):  # another process was first
                    os.link(f.name, path)
            for changed in (folder, *(p.parent for p in created)):  # the key is durable before a peer pins it
                _sync_directory(changed)
        return cls.from_files(path, path)

    def _pem(self) -> bytes:
        key = self._key.private_bytes(Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
        return b"".join(c.public_bytes(Encoding.PEM) for c in self._chain) + key

    @property
    def fingerprint(self) -> str:
        """The name of the key, for peers to pin: sha256: and 64 hexadecimal digits."""
        return fingerprint_of(self._key.public_key())

    def __repr__(self) -> str:
        return f"Identity({self.fingerprint})"


class Trust:
    """The peers to accept: keys with these fingerprints, and certificates signed by one in ca_file.

    The system's root certificates are never used.
    """

    def __init__(self, *pins: str, ca_file: str | os.PathLike[str] | None = None) -> None:
        if not pins and ca_file is None:
            raise ValueError("a Trust needs a fingerprint or a ca_file")
        self._pins = frozenset(map(check_fingerprint, pins))
        anchors = [] if ca_file is None else _certificates(ca_file)
        self._anchors = b"".join(c.public_bytes(Encoding.PEM) for c in anchors)

    def _verify(self, chain: list[x509.Certificate], host: str | None) -> None:
        """Raises UntrustedError unless chain is that of a trusted server at host, or of a client if host is None."""
        if not chain:
            raise UntrustedError("the peer presented no key", "")
        fingerprint = fingerprint_of(chain[0].public_key())
        if fingerprint in self._pins:
            return
        problem = f"the key {fingerprint} is not trusted"
        if not self._anchors:
            raise UntrustedError(problem, fingerprint)
        try:
            _verify_chain(chain, x509.load_pem_x509_certificates(self._anchors))
            if host is not None:
                _verify_host(chain[0], host)
        except Exception as e:  # cryptography has no common class for the errors of a malformed certificate
            raise UntrustedError(f"{problem}: {e}", fingerprint) from None
        purpose = ExtendedKeyUsageOID.CLIENT_AUTH if host is None else ExtendedKeyUsageOID.SERVER_AUTH
        for usages in (e.value for c in chain for e in c.extensions if isinstance(e.value, x509.ExtendedKeyUsage)):
            if purpose not in usages and ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE not in usages:
                raise UntrustedError(f"{problem}: its certificate is for another purpose", fingerprint)


def _verify_chain(chain: list[x509.Certificate], anchors: list[x509.Certificate]) -> None:
    """Raises an error unless chain is currently valid and leads to one of the anchors.

    aioquic's verifier applies the rules for public web servers. These refuse a client's certificate, and a private
    CA that "openssl req -x509" has created.
    """
    store = crypto.X509Store()
    for anchor in anchors:
        store.add_cert(crypto.X509.from_cryptography(anchor))
    leaf, *intermediates = map(crypto.X509.from_cryptography, chain)
    crypto.X509StoreContext(store, leaf, intermediates).verify_certificate()


def _verify_host(certificate: x509.Certificate, host: str) -> None:
    is_address = isinstance(_alternative_name(host), x509.IPAddress)
    verify = verify_certificate_ip_address if is_address else verify_certificate_hostname
    try:
        verify(certificate, host)
    except CertificateError, VerificationError:
        raise ValueError(f"its certificate is not valid for {host}") from None


def _others_can_write(folder: Path) -> bool:
    """Follows docs/operations/security.md, "Directories that others can write to"."""
    info = folder.stat()
    if info.st_uid not in (0, os.geteuid()) or info.st_mode & stat.S_IWOTH:
        return True
    if not info.st_mode & stat.S_IWGRP:
        return False
    may_have_acl = not hasattr(os, "listxattr") or "system.posix_acl_access" in os.listxattr(folder)
    return may_have_acl or not _is_private_group(info.st_uid, info.st_gid)


def _is_private_group(uid: int, gid: int) -> bool:
    import grp  # Windows has neither module
    import pwd

    users = [user for user in pwd.getpwall() if user.pw_gid == gid]
    groups = [group for group in grp.getgrall() if group.gr_gid == gid]
    if [user.pw_uid for user in users] != [uid]:
        return False
    return {name for group in groups for name in (group.gr_name, *group.gr_mem)} == {users[0].pw_name}
