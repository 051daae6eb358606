/* Forecasts and probes for remote mounts (lib/kv/forecast.h). */
#ifndef API_SERVICES_FORECAST_H
#define API_SERVICES_FORECAST_H

#include "api/internal.h"

/* Appends the caller's forecast to a response. */
void api_add_forecast(const struct api_call *c, struct buf *response);
/* Does so only if the request has asked for it. */
void api_offer_forecast(const struct api_call *c, struct buf *response);
/* Returns kv_txn.probe_bytes for the call's decoded transaction. */
uint64_t api_probe_bytes(const struct api_call *c);

#endif
