#include "cmd/common/version.h"

const char keelfs_version[] = KEELFS_VERSION;
