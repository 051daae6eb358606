#!/bin/sh
# usage: api.sh NAME COMMAND...
# Runs COMMAND on one machine at a time. $ETCDCTL_ENDPOINTS says where the cluster is. `keelfs lock --fence` ends
# COMMAND before the lock can expire. etcdctl lets it run on, so it is used only if keelfs is not installed.
! command -v keelfs >/dev/null || exec keelfs lock --fence -- "$@"
exec etcdctl lock -- "$@"
