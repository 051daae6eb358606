"""A certificate authority for tests, and the certificates that it signs."""

import datetime
import ipaddress
import os

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

DAY = datetime.timedelta(days=1)
BOTH = (ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH)
SERVER, CLIENT = BOTH[:1], BOTH[1:]


def name_of(common):
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common)])


def write(path, data):
    """Replaces the file atomically, as tools that rotate certificates do."""
    with open(path + ".new", "wb") as f:
        f.write(data)
    os.rename(path + ".new", path)


def host(text):
    try:
        return x509.IPAddress(ipaddress.ip_address(text))
    except ValueError:
        return x509.DNSName(text)


class Pair:
    """The files of a certificate and its key, to be passed in flags."""

    def __init__(self, base, name, certificate, key, chain=b""):
        self.certificate, self.key, self.chain = certificate, key, chain
        self.cert_file, self.key_file = (os.path.join(base, name + end) for end in (".crt", ".key"))
        self.save(certificate, key)

    def save(self, certificate, key):
        self.certificate, self.key = certificate, key
        write(self.key_file, key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8,
                                               serialization.NoEncryption()))
        write(self.cert_file, certificate.public_bytes(serialization.Encoding.PEM) + self.chain)

    @property
    def serial(self):
        text = "%X" % self.certificate.serial_number
        return text if len(text) % 2 == 0 else "0" + text


class Authority:
    def __init__(self, base, name="ca", above=None):
        self.base, self.name = base, name
        os.makedirs(base, exist_ok=True)
        self.key = ec.generate_private_key(ec.SECP256R1())
        self.certificate = (above or self).sign(name, self.key, (), (), DAY * 3650, is_ca=True)
        self.file = os.path.join(base, name + ".crt")
        own = self.certificate.public_bytes(serialization.Encoding.PEM)
        self.chain = own if above else b""
        write(self.file, own)

    def sign(self, common, key, hosts, usage, valid, since=-DAY, is_ca=False):
        now = datetime.datetime.utcnow()
        b = x509.CertificateBuilder().subject_name(name_of(common)).issuer_name(name_of(self.name))
        b = b.public_key(key.public_key()).serial_number(x509.random_serial_number())
        b = b.not_valid_before(now + since).not_valid_after(now + valid)
        b = b.add_extension(x509.BasicConstraints(ca=is_ca, path_length=None), critical=True)
        if hosts:
            b = b.add_extension(x509.SubjectAlternativeName([host(h) for h in hosts]), critical=False)
        if usage:
            b = b.add_extension(x509.ExtendedKeyUsage(usage), critical=False)
        return b.sign(self.key, hashes.SHA256())

    def pair(self, name, hosts=("127.0.0.1", "localhost"), usage=BOTH, valid=DAY * 30, since=-DAY * 2, common=None,
             with_rsa=False):
        key = rsa.generate_private_key(65537, 2048) if with_rsa else ec.generate_private_key(ec.SECP256R1())
        return Pair(self.base, name, self.sign(common or name, key, hosts, usage, valid, since), key, self.chain)

    def renew(self, pair, **how):
        """Writes a new certificate and key to the same files."""
        common = pair.certificate.subject.get_attributes_for_oid(NameOID.COMMON_NAME)[0].value
        key = ec.generate_private_key(ec.SECP256R1())
        pair.save(self.sign(common, key, how.get("hosts", ("127.0.0.1", "localhost")), BOTH,
                            how.get("valid", DAY * 30)), key)

    def revoke(self, *pairs, name="revoked.crl"):
        """Writes a certificate revocation list with these certificates."""
        now = datetime.datetime.utcnow()
        b = x509.CertificateRevocationListBuilder().issuer_name(name_of(self.name))
        b = b.last_update(now - DAY).next_update(now + DAY)
        for pair in pairs:
            b = b.add_revoked_certificate(x509.RevokedCertificateBuilder().serial_number(
                pair.certificate.serial_number).revocation_date(now - DAY).build())
        path = os.path.join(self.base, name)
        write(path, b.sign(self.key, hashes.SHA256()).public_bytes(serialization.Encoding.DER))
        return path
