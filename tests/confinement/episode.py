"""One deployment and one confined user: sends the requests of each step, and applies the checks after each request."""

import contextlib
import os
import random
import time
import types

import checks
import deployment
import floods
import layout
from api_user import ApiUser
from arguments import Arguments
from harness import rig, tap
from local_user import LocalUser
from messages import decode
from neighbour import DIRECTORIES, Neighbour
from state import State
from watchdog import Watchdog

RESTOCK_STEPS = 8


class Finding(Exception):
    pass


class Episode(contextlib.ExitStack):
    def __init__(self, user, seed, options, coverage):
        super().__init__()
        self.name, self.seed, self.options, self.coverage = user, seed, options, coverage
        self.sent = []

    def start(self):
        base = rig.directory(self.options.base)
        os.chmod(base, 0o755)
        self.callback(rig.clear, base)
        self.site = site = deployment.Deployment(base, self.options.members)
        self.callback(site.close)
        site.start()
        self.user = LocalUser(site) if self.name == "local" else ApiUser(site, self.name.encode())
        self.callback(self.user.close)
        self.neighbours = []
        for number, mount in enumerate(site.mounts):
            self.neighbours.append(Neighbour(mount, number, layout.HELD[number::len(site.mounts)]))
            self.callback(self.neighbours[-1].close)
        self.callback(site.kill)
        site.use_spool()
        self.state = State(site.root)
        self.views = [neighbour.view() for neighbour in self.neighbours]
        self.known = types.SimpleNamespace(
            records=self.state.locks, leases=[deployment.LEASE, *(item.lease for item in self.state.locks.values())],
            held_numbers=[self.state.items[key].number for key in layout.HELD], peer_urls=site.peer_urls,
            directory_numbers=[self.views[0][key, "identity"]["inode"] for key in DIRECTORIES],
            member=decode("Member", site.root.ask("Cluster/MemberList", "MemberListRequest")["members"][0])["ID"])
        self.known.earlier_leases = self.state.leases  # not the present user's
        self.watchdog = Watchdog(site)
        self.callback(self.watchdog.close)
        self._restock()

    def _arguments(self, step):
        """Each step has its own random numbers, so that it can be repeated alone."""
        self.sent = []
        return Arguments(random.Random("%d %s %s" % (self.seed, self.name, step)), self.state, self.known)

    def run_step(self, step):
        with self._answering():
            if step % RESTOCK_STEPS == 0 or len(set(layout.INSIDE) - set(self.state.inside)) > 3:
                self._restock()
            for request in self.user.generate(self._arguments(step), step):
                self._send(request)
                self._check()

    def run_flood(self, name):
        """Each flood has a user of its own, whose allowance is still unused. The checks run only at the end."""
        with self._answering():
            self._restock()
            self.known.earlier_leases = self.state.leases
            self.user.client = self.user.clients[-1].log_in(b"reader of " + name.encode())
            began = time.monotonic()
            accepted = floods.run(name, self._arguments(name), self._send)
            self._report(checks.rate(accepted, State(self.site.root).revision - self.state.revision, began))
            self._check()

    @contextlib.contextmanager
    def _answering(self):
        try:
            yield
        except (tap.Failure, OSError) as error:
            raise Finding("answers: %s" % (self.watchdog.reason or self.site.deaths() or repr(error))) from error

    def _report(self, findings):
        found = ["%s: %s" % finding for finding in findings if finding[0] in (self.options.check or checks.NAMES)]
        if found:
            raise Finding("\n".join(list(dict.fromkeys(found))[:6]))

    def _restock(self):
        self.watchdog.reset()
        self._check()
        self.site.restock(self.state.inside)
        self.site.use_spool()
        before, self.state = self.state, State(self.site.root)
        self._report(self._check_mounts(before, self.state))

    def _send(self, request):
        self.watchdog.reset()
        self.sent.append("%s %r" % (request.method, request.message))
        reply = self.user.send(request)
        self.sent[-1] += " -> " + (reply.error or "accepted")
        self.coverage.add(request, reply)
        if reply.accepted and (reason := self.user.wrongly_accepted(request, reply, self.known)):
            self._report([("refusal", "the request was accepted, although " + reason)])
        for data in (*reply.data, reply.error.encode()):
            self._report(checks.secrets(data, self.state, self.known))
        return reply

    def _granted_ttl(self, lease):
        return self.site.root.ask("Lease/LeaseTimeToLive", "LeaseTimeToLiveRequest", ID=lease)["grantedTTL"]

    def _check_mounts(self, before, after):
        for number, neighbour in enumerate(self.neighbours):
            neighbour.browse()
            seen = checks.without_deleted_marks(neighbour.view()) if self.name == "local" else neighbour.view()
            old, self.views[number] = self.views[number], seen
            yield from checks.view(neighbour.name, old, self.views[number], before, after)

    def _check(self):
        before, after, written, found = self.state, State(self.site.root), {}, []
        for root in self.site.roots[1:]:
            root.ask("KV/Range", "RangeRequest", key=layout.FRESH)
        if after.revision != before.revision:  # otherwise the mounts have received nothing
            for neighbour in self.neighbours:
                written.update(neighbour.write())
            after = State(self.site.root)
            found += self._check_mounts(before, after)
        self.state = after
        for neighbour in self.neighbours:
            os.getxattr(neighbour.mount, "user.keelfs.revision")
            found += [("events", "on %s, a neighbour received %r" % (neighbour.name, event)) for event in neighbour.events()]
        for request, data in self.user.drain():
            found += [(name, "%s, from %r" % (text, request.message)) for name, text in checks.secrets(data, after, self.known)]
        self._report([*checks.keys(before, after, written, self.user.may_write), *found,
                      *checks.locks(before, after, self.known, self._granted_ttl), *checks.leases(after, self.known),
                      *([] if self.user.may_write else checks.share(after, self.known))])
