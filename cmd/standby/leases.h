/* The leases of a standby's keys. Until the promotion, a *parked* lease, which
 * lasts over a century, stands for each lease of the source (README.md). */
#ifndef CMD_STANDBY_LEASES_H
#define CMD_STANDBY_LEASES_H

#include <stdint.h>

/* Maps a lease of the source to its parked lease, and back. 0 stays 0. */
int64_t leases_twin(int64_t id);
/* Grants the parked lease for a lease of the source, and returns its ID. */
int64_t leases_park(int64_t id);
/* Revokes some parked leases that have no keys. Call it about once a second,
 * while no put is waiting to be committed. */
void leases_collect(void);
/* Gives the keys leases with the source's IDs and TTLs. It may be repeated. */
void leases_start(void);

#endif
