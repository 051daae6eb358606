/* Keeps an agent's unpacked releases as private as the service's directory.
 *
 * The service's files may be protected only by the directories above them, or
 * by the directory that the agent has replaced. The releases lie elsewhere, so
 * their common parent gets the same protection. */
#ifndef CMD_DEPLOY_AGENT_RELEASE_PRIVACY_H
#define CMD_DEPLOY_AGENT_RELEASE_PRIVACY_H

#include "lib/base/fault.h"

/* Lets only those users enter the open directory `releases` who can enter the
 * open directory `model` by its absolute path. Its owner does not change. */
enum status privacy_copy(int model, int releases,
                         struct fault *reterr) MUST_USE;

#endif
