"""Bugs planted in fs/, which only real mounts show. The rows are those of bugs.py."""

MOUNT_BUGS = [
    ("kernel-put-not-revoked", "a put leaves the file's attributes in the kernel",
     "fs/cache/cache.c", "        waits = revoke_keys(cache, &change->keys);",
     "        waits = (!BUG || change->deletes) && revoke_keys(cache, &change->keys);"),
    ("kernel-name-not-revoked", "a revocation leaves the name in the kernel",
     "fs/cache/answers.c", "    (void)fs_send_err(req, repeats ? ESTALE : ECANCELED);",
     "    if (BUG) { cache->jobs[who].looked_up = true; (void)fs_send_err(req, ECANCELED); return; }\n"
     "    (void)fs_send_err(req, repeats ? ESTALE : ECANCELED);"),
    ("reads-sometimes-empty", "a read finds a file empty that has a value",
     "fs/ops/io.c", "    if (fs_handle_is_cut_at(h, (uint64_t)offset)) {",
     "    static unsigned reads;\n"
     "    if ((BUG && offset == 0 && ++reads % 50 == 0) || fs_handle_is_cut_at(h, (uint64_t)offset)) {"),
]
