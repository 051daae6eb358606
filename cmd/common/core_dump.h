/* Keeps private keys and stored values out of core dumps. With
 * KEELFS_CORE_DUMPS=1 in the environment, both functions do nothing. */
#ifndef CMD_COMMON_CORE_DUMP_H
#define CMD_COMMON_CORE_DUMP_H

/* For a command. It does not affect the programs that the command runs. */
void core_dump_disable(void);
/* For a member or a mount. Other processes of its user can still inspect it,
 * which a reload needs. */
void core_dump_disable_for_service(void);

#endif
