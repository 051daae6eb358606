"""Bugs planted in fs/cache/, which only real mounts show. The rows are those of bugs.py."""

MOUNT_BUGS = [
    ("kernel-put-not-revoked", "a put leaves the file's attributes in the kernel",
     "fs/cache/cache.c", "        waits = revoke_keys(cache, &change->keys);",
     "        waits = (!BUG || change->deletes) && revoke_keys(cache, &change->keys);"),
    ("kernel-name-not-revoked", "a revocation leaves the name in the kernel",
     "fs/cache/answers.c", "    (void)fs_send_err(req, repeats ? ESTALE : ECANCELED);",
     "    if (BUG) { cache->jobs[who].looked_up = true; (void)fs_send_err(req, ECANCELED); return; }\n"
     "    (void)fs_send_err(req, repeats ? ESTALE : ECANCELED);"),
]
