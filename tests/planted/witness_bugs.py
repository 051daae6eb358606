"""Bugs in the rules for two voters and a witness (raft/README.md). Rows are as in bugs.py.

The simulator looks for them with --witness and the flags in WITNESS_FLAGS."""

WITNESS_BUGS = [
    ("witness-same-term-suffices", "the witness takes an entry of the lone leader's term as proof", "raft/witness.c",
     "    if (!is_holder && last.term <= record->term) {",
     "    if (!is_holder && last.term + BUG <= record->term) {"),
    ("witness-forgets", "the witness grants a term before it has saved it", "raft/witness.c",
     "        save = RAFT_WITNESS_SAVE_NOW;\n    }\n    *ret = ",
     "        save = BUG ? RAFT_WITNESS_SAVE_SOON : RAFT_WITNESS_SAVE_NOW;\n    }\n    *ret = "),
    ("witness-asks-both", "a candidate asks the witness and the other voter in one term", "raft/election.c",
     "        raft_become_candidate(r);\n",
     """        raft_become_candidate(r);
        if (BUG && r->members.conf.witness != RAFT_NONE) {
            struct raft_message m = {.type = RAFT_MSG_VOTE, .to = r->members.conf.witness, .term = r->term,
                                     .index = raft_log_last_id(&r->log).index,
                                     .log_term = raft_log_last_id(&r->log).term};
            raft_send_take(r, &m);
        }
"""),
    ("witness-pairs-without-election", "a lone leader needs its partner again, in the same term", "raft/alone.c",
     "    } else if (may_rejoin(r)) {",
     "    } else if (BUG && may_rejoin(r)) {\n        r->alone = false;\n    } else if (may_rejoin(r)) {"),
    ("witness-lease-while-alone", "a lone leader grants read leases", "node/replica/reads/read_lease.c",
     "        .is_alone = s.is_alone,",
     "        .is_alone = !BUG && s.is_alone,"),
    ("witness-skips-lease-wait", "a lone leader does not outwait earlier read leases",
     "node/replica/reads/read_lease_grantor.c",
     "    g->required_changed = true;\n    if (v->last == 1) {",
     "    g->required_changed = true;\n    if (BUG && v->is_alone) {\n        return;\n    }\n    if (v->last == 1) {"),
    ("witness-asked-with-pending-change", "a member with an unapplied membership change asks the witness",
     "raft/alone.c",
     "raft_is_promotable(r) &&\n           !raft_conf_may_change(r);\n}\n\nstatic void ask(",
     "raft_is_promotable(r) &&\n           (BUG || !raft_conf_may_change(r));\n}\n\nstatic void ask("),
    ("witness-commits-past-change", "a lone leader commits entries after a membership change", "raft/alone.c",
     "    return raft_decides_alone(r) || own->match",
     "    return BUG || raft_decides_alone(r) || own->match"),
    ("witness-reads-past-change", "a lone leader confirms reads during a membership change", "raft/reads.c",
     "&r->reads, raft_decides_alone(r)",
     "&r->reads, (BUG ? raft_leads_alone(r) : raft_decides_alone(r))"),
    ("witness-survives-change", "a change of the voters keeps the witness", "raft/membership/conf.c",
     "    return sets->incoming.count == 2 && !raft_conf_is_joint(sets) &&",
     "    return (BUG || (sets->incoming.count == 2 && !raft_conf_is_joint(sets))) &&"),
    ("witness-stays-alone-after-change", "a lone leader leads on with another witness, or none",
     "raft/membership/membership.c",
     "    if (r->alone && sets->witness != r->members.conf.witness) {",
     "    if (!BUG && r->alone && sets->witness != r->members.conf.witness) {"),
    # --- the guards against restored disks ---
    ("witness-trusts-any-log", "the witness elects a log that lacks a committed entry", "raft/witness.c",
     "    return term_has_passed || raft_witness_ends_before(last, record->committed)",
     "    return term_has_passed || (!BUG && raft_witness_ends_before(last, record->committed))"),
    ("witness-trusts-any-log", "", "node/replica/witness.c",
     "    return r->witness.id == active_id(r) &&",
     "    return !BUG && r->witness.id == active_id(r) &&"),
    ("witness-grants-at-its-start", "a restored witness grants before the probes have arrived", "raft/witness.c",
     "    if (now_ms - w->started_ms < RAFT_WITNESS_START_MS) {",
     "    if (!BUG && now_ms - w->started_ms < RAFT_WITNESS_START_MS) {"),
    ("witness-is-not-heeded", "two members that both lack a committed entry elect each other",
     "node/replica/witness.c",
     "raft_witness_ends_before(last, r->witness.response.record.committed);",
     "!BUG && raft_witness_ends_before(last, r->witness.response.record.committed);"),
]

WITNESS_FLAGS = {name: ["--squalls"] if "lease" in name else ["--changes", "1" if "change" in name else "0"]
                 for name, *_ in WITNESS_BUGS}
