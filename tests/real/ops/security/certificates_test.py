#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real certificates" tier=ci seconds=330
"""Which certificates are accepted.  Stock etcd gets the same ones, and must
give the answer that is expected of keelfs."""

import contextlib
import http.client
import os
import ssl
import subprocess

from harness import calls, rig, tap
from harness.ports import free_ports
from harness.tap import expect, expect_equal, test

NEEDS = ("etcd", "openssl")
CA = "basicConstraints=critical,CA:TRUE"
NO_IDS = ("subjectKeyIdentifier=none", "authorityKeyIdentifier=none")
EC = ("EC", "-pkeyopt", "ec_paramgen_curve:P-256")
FAST = ("--heartbeat-interval=20", "--election-timeout=200")


def openssl(*arguments):
    done = subprocess.run(["openssl", *arguments], capture_output=True, text=True)
    expect(done.returncode == 0, done.stderr)


class Cert:
    """A certificate in `file`, followed by its intermediates.  Without `by` it is self-signed."""

    count = 1000

    def __init__(self, base, *extensions, by=None, name=None, key=None, serial=None, days=2, digest="sha256"):
        Cert.count += 1
        self.file = "%s/%d.crt" % (base, Cert.count)
        self.key = key or (new_key(base) if CA in " ".join(extensions) else leaf_key(base))
        self.serial = serial or Cert.count
        calls.put(self.file + ".ext", "\n".join(extensions).encode())
        signer = ["-CA", by.file, "-CAkey", by.key] if by else ["-key", self.key]
        openssl("x509", "-new", "-subj", "/CN=%s" % (name or Cert.count), *signer, "-force_pubkey", self.key + ".pub",
                "-set_serial", str(self.serial), "-days", str(days), "-" + digest, "-extfile", self.file + ".ext",
                "-out", self.file)
        self.own = calls.read(self.file)
        self.chain = self.own + by.chain if by else b""
        calls.put(self.file, self.chain or self.own)


def new_key(base, algorithm=EC, name=None):
    path = "%s/%s.key" % (base, name or Cert.count)
    openssl("genpkey", "-out", path, "-algorithm", *algorithm)
    openssl("pkey", "-in", path, "-pubout", "-out", path + ".pub")
    return path


def leaf_key(base):
    return base + "/leaf.key" if os.path.exists(base + "/leaf.key") else new_key(base, name="leaf")


def bundle(path, *certs):
    calls.put(path, b"".join(c.own for c in certs))
    return path


def revoke(path, by, *serials, extension=b""):
    calls.put(path + ".db", b"".join(b"R\t491231000000Z\t200101000000Z\t%04X\tunknown\t/CN=%d\n" % (n, n)
                                     for n in serials))
    calls.put(path + ".cnf", b"[ca]\ndefault_ca=d\n[d]\ndatabase=%s.db\ndefault_md=sha256\ncrl_extensions=e\n[e]\n%s\n"
              % (path.encode(), extension))
    openssl("ca", "-config", path + ".cnf", "-cert", by.file, "-keyfile", by.key, "-gencrl", "-crldays", "2",
            "-out", path)
    return path


@contextlib.contextmanager
def running(base, program, members, wrap=()):
    """Starts `program` once for each list of flags, and waits until all are ready."""
    logs = [rig.directory(base) + "/log" for _ in members]
    processes = []
    try:
        for flags, log in zip(members, logs):
            with open(log, "wb") as out:
                processes.append(subprocess.Popen([*wrap, *program, "--data-dir", log + ".data", *flags],
                                                  stdout=out, stderr=out, preexec_fn=rig.die_with_parent))
        for process, log in zip(processes, logs):
            tap.wait_until(lambda: process.poll() is not None or b"ready to serve" in calls.read(log), 20, log)
            expect(process.poll() is None, calls.read(log).decode())
        yield
    finally:
        for process in processes:
            process.kill()
            process.wait()


def programs():
    return (["etcd"], [rig.keelfs(), "server"])


def is_accepted(port, cert):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.set_ciphers("DEFAULT:@SECLEVEL=0")
    context.load_cert_chain(cert.file, cert.key)
    with contextlib.closing(http.client.HTTPSConnection("127.0.0.1", port, context=context)) as connection:
        try:
            connection.request("GET", "/version")
            return connection.getresponse().status == 200
        except (ssl.SSLError, ConnectionError):
            return False


def check(base, flags, accepted, refused, among=None):
    """`accepted` and `refused` map a description to a client's certificate."""
    server = Cert(base, "subjectAltName=IP:127.0.0.1")
    for program in among or programs():
        port, peer_port = free_ports(2)
        url, peer = "https://127.0.0.1:%d" % port, "http://127.0.0.1:%d" % peer_port
        with running(base, program, [[
                "--listen-client-urls", url, "--advertise-client-urls", url, "--listen-peer-urls", peer,
                "--initial-advertise-peer-urls", peer, "--initial-cluster", "default=" + peer, *FAST,
                "--cert-file", server.file, "--key-file", server.key, "--client-cert-auth", *flags]]):
            found = {name for name, cert in {**accepted, **refused}.items() if is_accepted(port, cert)}
        expect_equal(sorted(found ^ set(accepted)), [], "wrong answers of %s with %s" % (program[0], flags))


@test(limit=60, needs=NEEDS)
def usages_and_chains_are_judged_as_in_etcd(base):
    def issued(*extensions, by=None, **how):
        return Cert(base, *extensions, by=by or root, **how)

    def below(*extensions, leaf=(), **how):
        return issued(*leaf, by=issued(*extensions, **how))

    root = Cert(base, CA, name="root")
    namesake, stranger = Cert(base, CA, name="root"), Cert(base, CA, name="root")
    reissued = Cert(base, CA, name="root", key=root.key)
    expired, pinned, version_1 = Cert(base, CA, days=-1), Cert(base), Cert(base, key=new_key(base, name="v1"))
    limited = CA, "nameConstraints=critical,permitted;DNS:a.test"
    last, inhibiting = issued(CA + ",pathlen:0"), Cert(base, CA, "inhibitAnyPolicy=critical,0")
    many = "subjectAltName=" + ",".join("DNS:worker-%d.a.test" % i for i in range(2000))
    accepted = {
        "no extensions": issued(), "clientAuth": issued("extendedKeyUsage=clientAuth"),
        "any usage": issued("extendedKeyUsage=anyExtendedKeyUsage"),
        "no digitalSignature": issued("keyUsage=critical,keyEncipherment"), "nsCertType": issued("nsCertType=server"),
        "the CA's name": issued("subjectAltName=DNS:a.test", *NO_IDS, name="root"),
        "the second CA of one name": issued("subjectAltName=DNS:a.test", *NO_IDS, by=namesake),
        "a reissued CA": issued("authorityKeyIdentifier=keyid,issuer:always", by=reissued),
        "an intermediate": below(CA), "an intermediate with the CA's name": below(CA, *NO_IDS, name="root"),
        "an intermediate for any usage": below(CA, "extendedKeyUsage=anyExtendedKeyUsage"),
        "within the path length": issued(by=last), "trusted itself": pinned, "a version 1 CA": issued(by=version_1),
        "a permitted name": below(*limited, leaf=["subjectAltName=DNS:x.a.test"]),
        "a common name outside the constraints": below(*limited, name="m", leaf=["extendedKeyUsage=clientAuth"]),
        "2000 names": issued(many), "a critical policy": issued("certificatePolicies=critical,1.2.3.4"),
        "critical names": issued("subjectAltName=critical,DNS:a.test", "extendedKeyUsage=critical,clientAuth"),
        "RSA 1024": issued(key=new_key(base, ("RSA", "-pkeyopt", "rsa_keygen_bits:1024"), "rsa"))}
    refused = {
        "serverAuth": issued("extendedKeyUsage=serverAuth"), "codeSigning": issued("extendedKeyUsage=codeSigning"),
        "expired": issued(days=-1), "self-signed": Cert(base), "self-signed with the CA's name": stranger,
        "another key under the CA's name": issued(*NO_IDS, by=stranger), "an expired CA": issued(by=expired),
        "an intermediate of another key": below(CA, *NO_IDS, by=stranger),
        "an expired intermediate": below(CA, days=-1), "signed by a leaf": below("basicConstraints=CA:FALSE"),
        "signed by a version 1 leaf": below(), "signed without basic constraints": below("keyUsage=keyCertSign"),
        "signed without keyCertSign": below(CA, "keyUsage=digitalSignature"),
        "an intermediate for servers": below(CA, "extendedKeyUsage=serverAuth"),
        "beyond the path length": below(CA, by=last),
        "a name outside the constraints": below(*limited, leaf=["subjectAltName=DNS:x.b.test"]),
        "a name outside a higher CA's constraints": below(CA, by=issued(*limited), leaf=["subjectAltName=DNS:b.test"]),
        "an unknown critical extension": issued("1.2.3.4=critical,ASN1:NULL"),
        "such an extension in an intermediate": below(CA, "1.2.3.4=critical,ASN1:NULL"),
        "a critical nsCertType": issued("nsCertType=critical,server"),
        "critical names of no known type": issued("subjectAltName=critical,RID:1.2.3.4"),
        "critical address blocks": issued("sbgp-ipAddrBlock=critical,IPv4:11.0.0.0/8"),
        "critical AS numbers": below(CA, "sbgp-autonomousSysNum=critical,AS:1"),
        "a critical policy constraint": below(CA, "policyConstraints=critical,requireExplicitPolicy:0"),
        "a critical policy mapping": below(CA, "policyMappings=critical,1.2.3:1.2.4"),
        "a root that inhibits any policy": issued(by=inhibiting),
        "SHA-1": issued(digest="sha1"), "a SHA-1 intermediate": below(CA, digest="sha1"),
        "a P-192 intermediate": below(CA, key=new_key(base, (*EC[:2], "ec_paramgen_curve:P-192"), "p192"))}
    forged = issued(by=Cert(base, CA, name="middle"))
    calls.put(forged.file, forged.own + issued(CA, name="middle").own)
    refused["another key under an intermediate's name"] = forged
    trusted = bundle(base + "/trusted", root, namesake, expired, pinned, version_1, inhibiting)
    check(base, ["--trusted-ca-file", trusted], accepted, refused)


@test(limit=60, needs=NEEDS)
def host_names_are_matched_as_in_etcd(base):
    def named(names):
        return {name: Cert(base, "subjectAltName=" + name, by=root, name=host) for name in names.split()}

    root = Cert(base, CA)
    for host, accepted, refused in (
            ("a.db", "DNS:*.db DNS:A.DB", "DNS:*.* DNS:a*.db DNS:*.a.db DNS:a.* DNS:a.db. DNS:.db email:a@a.db"),
            ("db_1.net.test.", "DNS:*.net.test DNS:db_1.net.test", "DNS:*.test DNS:*.net.test. DNS:db-1.net.test"),
            ("::ffff:127.0.0.1", "IP:127.0.0.1", "DNS:127.0.0.1 DNS:*.0.0.1 IP:::1")):
        check(base, ["--trusted-ca-file", root.file, "--client-cert-allowed-hostname", host], named(accepted),
              named(refused))


@test(limit=60, needs=NEEDS)
def a_revocation_list_applies_to_its_issuers_certificates(base):
    root, other = Cert(base, CA, serial=5), Cert(base, CA)
    middle, lost = Cert(base, CA, by=root, serial=7), Cert(base, CA, by=root, serial=6)
    flags = ["--trusted-ca-file", bundle(base + "/trusted", root, middle, other), "--client-crl-file"]
    client = Cert(base, by=middle)
    calls.put(client.file, client.own)
    for by, serials, refused in (
            (middle, [7], {"revoked": Cert(base, by=middle, serial=7)}),
            (root, [5, 6], {"revoked": Cert(base, by=root, serial=5), "a revoked intermediate": Cert(base, by=lost)})):
        listed = flags + [revoke(base + "/crl", by, *serials)]
        check(base, listed, {"below the intermediate": client, "below the root": Cert(base, by=root)}, refused)
    # etcd compares serial numbers alone, and refuses this one.  RFC 5280, 4.1.2.2 is the reference.
    check(base, listed, {"another issuer's": Cert(base, by=other, serial=5)}, {}, among=programs()[1:])


@test(needs=("openssl",))
def a_revocation_list_with_an_unknown_critical_extension_is_refused(base):
    """RFC 5280, 5.2 is the reference."""
    root = Cert(base, CA)
    url = "https://127.0.0.1:%d" % free_ports(1)[0]
    done = subprocess.run([rig.keelfs(), "server", "--data-dir", base + "/data", "--listen-client-urls", url,
                           "--cert-file", root.file, "--key-file", root.key, "--trusted-ca-file", root.file,
                           "--client-crl-file", revoke(base + "/crl", root, 5, extension=b"1.2.3.4=critical,ASN1:NULL")],
                          capture_output=True, text=True, preexec_fn=rig.die_with_parent)
    expect(done.returncode != 0 and "unhandled critical extension" in done.stderr, done.stderr)


@test(limit=90, needs=NEEDS + ("unshare",))
def any_name_of_a_peers_address_counts_as_in_etcd(base):
    rig.need_root("a hosts file of its own")
    calls.put(base + "/hosts", b"127.0.0.1 localhost a.alias.test\n127.0.0.1 b.second.test c.test\n")
    calls.put(base + "/nsswitch.conf", b"hosts: files\n")
    wrap = ["unshare", "--mount", "sh", "-c",
            'for f in hosts nsswitch.conf; do mount --bind "$0/$f" /etc/$f || exit; done; exec "$@"', base]
    root = Cert(base, CA)
    many = "".join("DNS:worker-%d.internal.test," % i for i in range(300))
    members = (("a.alias.test", "DNS:*.alias.test"), ("b.second.test", "DNS:*.second.test"),
               ("c.test", many + "DNS:c.test"))
    for program in programs():
        ports, flags = free_ports(6), []
        urls = ["https://%s:%d" % (host, port) for (host, _), port in zip(members, ports)]
        for i, (_, names) in enumerate(members):
            cert, client = Cert(base, "subjectAltName=" + names, by=root), "http://127.0.0.1:%d" % ports[3 + i]
            flags.append([
                "--name=m%d" % i, "--listen-client-urls", client, "--advertise-client-urls", client,
                "--listen-peer-urls=https://127.0.0.1:%d" % ports[i], "--initial-advertise-peer-urls", urls[i],
                "--initial-cluster", ",".join("m%d=%s" % pair for pair in enumerate(urls)), "--peer-client-cert-auth",
                "--peer-cert-file", cert.file, "--peer-key-file", cert.key, "--peer-trusted-ca-file", root.file])
        with running(base, program, flags, wrap):
            pass


@test(limit=60, needs=NEEDS)
def a_certificate_serves_as_a_jwt_public_key_as_in_etcd(base):
    cert, other = Cert(base), Cert(base, CA)
    for program in programs():
        client, peer = ("http://127.0.0.1:%d" % port for port in free_ports(2))
        flags = ["--listen-client-urls", client, "--advertise-client-urls", client, "--listen-peer-urls", peer,
                 "--initial-advertise-peer-urls", peer, "--initial-cluster", "default=" + peer, *FAST]
        token = "--auth-token=jwt,sign-method=ES256,priv-key=%s,pub-key=" % cert.key
        with running(base, program, [flags + [token + cert.file]]):
            pass
    done = subprocess.run([*program, "--data-dir", base + "/data", *flags, token + other.file],
                          capture_output=True, text=True, preexec_fn=rig.die_with_parent)
    expect("are not a key pair" in done.stderr, "keelfs with another key's certificate: " + done.stderr)


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
