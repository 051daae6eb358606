#include "cmd/dispatch/suggestion.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "cmd/ctl/message.h"
#include "cmd/dispatch/flag_contract.h"
#include "cmd/dispatch/table.h"
#include "cmd/flags/nearest.h"
#include "cmd/local/local_machine.h"
#include "lib/base/comma_list.h"

#define WORD_SIZE 64
#define UNLIKE    1000 /* the cost of two words that are not alike */

/* What other tools call our commands, and tasks that have no command. */
static const struct {
    const char *typed, *advice;
} known_attempts[] = {
    {"set,write", "did you mean 'put'?"},
    {"cat,read,show", "did you mean 'get'?"},
    {"rm,delete,remove", "did you mean 'del'?"},
    {"ls,list,keys,tree,find",
     "did you mean 'get --prefix --keys-only PREFIX'? Or run ls on the mount."},
    {"cp,copy,mv,rename,mkdir,rmdir,touch,edit,chmod,chown,import",
     "use your usual tools on the mount, which is /cluster by default"},
    {"backup,dump,export,save,snapshot create,snapshot take",
     "did you mean 'snapshot save'?"},
    {"rollback,reset,checkout,undelete",
     "did you mean 'revert'? For a deployment, use 'deploy --release'."},
    {"redo", "run 'keelfs undo' again, which takes back the last undo"},
    {"blame,audit", "did you mean 'changes'?"},
    {"tail,follow", "did you mean 'watch'?"},
    {"push,apply,rollout,release", "did you mean 'deploy'?"},
    {"umount,unmount", "run 'umount DIR' or 'fusermount3 -u DIR'"},
    {"upgrade,update", "did you mean 'install'? Run it from the new program, "
                       "or else upgrade the package."},
    {"setup,create,new,bootstrap,initialize,cluster init",
     "did you mean 'init'?"},
    {"connect,cluster join,member join,machine join", "did you mean 'join'?"},
    {"purge,destroy,cluster delete,cluster destroy",
     "to remove keelfs, run 'keelfs leave', and then 'keelfs uninstall'"},
    {"unjoin,disconnect,cluster leave", "did you mean 'leave'?"},
    {"add,invite,machine add,node add,cluster add",
     "run 'keelfs token create' on a member, and 'keelfs join' on the new "
     "machine"},
    {"info,health,doctor,ping,ps,cluster-health,cluster status,cluster "
     "health,cluster info,member status,machine status,agent status,agent list",
     "did you mean 'status'?"},
    {"unshare", "did you mean 'share --stop'?"},
    {"web,gui,dashboard", "did you mean 'ui'?"},
    {"login", "use sudo, or give each command --user, or --cert and --key"},
    {"unlock", "a lock is released when its holder ends; 'keelfs locks' lists "
               "the holders"},
    {"unregister,deregister", "did you mean 'disable registration'? Otherwise "
                              "end the 'keelfs register' that keeps the key."},
    {"undeploy", "did you mean 'agent remove'? To return to an earlier "
                 "release, use 'deploy --release'."}};

/* Likewise, where a mount-only machine needs other advice than a member. */
static const struct {
    const char *typed, *for_member, *for_mount;
} service_attempts[] = {
    {"stop,restart,reload,shutdown",
     "systemctl controls the service, as in 'systemctl restart keelfs'",
     "systemctl controls the service, as in 'systemctl restart keelfs-mount'"},
    {"logs",
     "did you mean 'log'? For the service's log, run 'journalctl -u keelfs'.",
     "did you mean 'log'? For the service's log, run 'journalctl -u "
     "keelfs-mount'."},
    {"config,configure,settings",
     "the service's settings are in /etc/default/keelfs",
     "the service's settings are in /etc/keelfs/mount.env"}};

/* Words that can stand for each other in a command of two words. */
static const char *const synonyms[] = {
    "list,ls,show,get,info,status",
    "add,create,new,generate,issue,grant,set,renew",
    "remove,rm,del,delete,revoke,drop,disarm,clear",
    "machine,node,nodes,host,hosts",
    "member,peer,peers",
    "cert,certificate",
    "snapshot,backup",
    "passwd,password",
    "timetolive,ttl",
    "enable,on",
    "disable,off"};

static bool lists(const char *list, const char *word)
{
    return comma_list_has(list, word, strlen(word));
}

static const char *advice_for(const char *typed)
{
    for (size_t i = 0; i < count_of(service_attempts); i++) {
        if (lists(service_attempts[i].typed, typed)) {
            struct machine m;
            machine_open(&m);
            return m.is_mount ? service_attempts[i].for_mount
                              : service_attempts[i].for_member;
        }
    }
    for (size_t i = 0; i < count_of(known_attempts); i++) {
        if (lists(known_attempts[i].typed, typed)) {
            return known_attempts[i].advice;
        }
    }
    return NULL;
}

/* Returns 0 for the same word, and more the less alike the two are. */
static size_t spelling_cost(const char *typed, const char *name)
{
    const size_t distance = nearest_distance(typed, name);
    if (distance <= nearest_distance_max(typed)) {
        return 2 * distance;
    }
    const bool is_abbreviation =
        strlen(typed) >= 2 && strncmp(name, typed, strlen(typed)) == 0;
    return is_abbreviation ? 3 : UNLIKE;
}

static size_t word_cost(const char *typed, const char *name)
{
    for (size_t i = 0; i < count_of(synonyms); i++) {
        if (lists(synonyms[i], typed) && lists(synonyms[i], name)) {
            return spelling_cost(typed, name) == UNLIKE ? 2 : 1;
        }
    }
    return spelling_cost(typed, name);
}

struct guess {
    char name[WORD_SIZE]; /* "" if nothing is alike */
    size_t cost;
};

static void consider(struct guess *best, const char *name, size_t cost)
{
    if (cost < best->cost) {
        (void)snprintf(best->name, sizeof best->name, "%s", name);
        best->cost = cost;
    }
}

struct guesses {
    struct guess of_both, of_first; /* of the typed words */
    bool is_group;                  /* the first word is right */
};

static void compare(const char *first, const char *second, const char *name,
                    struct guesses *g)
{
    consider(&g->of_first, name,
             spelling_cost(first, name) + (strchr(name, ' ') != NULL ? 2 : 0));
    const char *blank = strchr(name, ' ');
    if (blank == NULL) {
        return;
    }
    char group[WORD_SIZE];
    (void)snprintf(group, sizeof group, "%.*s", (int)(blank - name), name);
    const char *verb = blank + 1;
    g->is_group |= strcmp(first, group) == 0;
    consider(&g->of_both, name,
             word_cost(first, group) + word_cost(second, verb));
    consider(&g->of_both, name,
             word_cost(second, group) + word_cost(first, verb));
    /* A noun alone, such as "members", asks for a list. */
    const bool is_list = strcmp(verb, "list") == 0;
    consider(&g->of_first, is_list ? name : group,
             word_cost(first, group) + !is_list);
    if (strcmp(first, verb) == 0) {
        consider(&g->of_first, name, 3);
    }
}

static struct guesses guess(const char *first, const char *second)
{
    struct guesses g = {.of_both.cost = UNLIKE, .of_first.cost = UNLIKE};
    for (size_t group = 0; group < ctl_groups_count; group++) {
        for (size_t i = 0; i < ctl_groups[group].count; i++) {
            compare(first, second, ctl_groups[group].commands[i].name, &g);
        }
    }
    return g;
}

static const char *lower_case(const char *word, char ret[WORD_SIZE])
{
    (void)snprintf(ret, WORD_SIZE, "%s", word != NULL ? word : "");
    for (char *c = ret; *c != '\0'; c++) {
        *c = (char)tolower((unsigned char)*c);
    }
    return ret;
}

bool suggest_command(const char *first, const char *second)
{
    char one[WORD_SIZE], two[WORD_SIZE], both[2 * WORD_SIZE];
    char question[2 * WORD_SIZE] = "";
    const struct guesses g =
        guess(lower_case(first, one), lower_case(second, two));
    const bool is_group = g.is_group && strcmp(first, one) == 0;
    if (is_group && second == NULL) {
        return false;
    }
    (void)snprintf(both, sizeof both, "%s %s", one, two);
    const char *advice = advice_for(both);
    const bool uses_both = second != NULL && (is_group || advice != NULL ||
                                              g.of_both.cost < UNLIKE);
    const char *name = uses_both ? g.of_both.name : g.of_first.name;
    if (name[0] != '\0') {
        (void)snprintf(question, sizeof question, "did you mean '%s'?", name);
    }
    advice = uses_both ? advice : advice_for(one);
    advice = advice != NULL ? advice : question;
    ctl_note("keelfs: unknown command '%s%s%s'%s%s", first,
             uses_both ? " " : "", uses_both ? second : "",
             advice[0] != '\0' ? ": " : "", advice);
    return true;
}

/* --- flags --- */

/* What other tools call our flags. The first that the command has is named. */
static const struct {
    const char *typed, *flag, *value;
} flag_synonyms[] = {
    {"r,R,rf,recursive,recurse,all,a,dir", "prefix", ""},
    {"y,f,force,assume-yes,no-confirm", "yes", ""},
    {"f,overwrite", "force", ""},
    {"json,o,output,format", "write-out", " json"},
    {"table", "write-out", " table"},
    {"ip,host,addr,bind,listen,advertise-address", "address", ""},
    {"e,H,host,server,url,address,port,node,member", "endpoints", ""},
    {"hostname,node", "name", ""},
    {"n,count,max,last", "limit", ""},
    {"n,dry,check,test,preview", "dry-run", ""},
    {"o,output,out,file,dest,rev,revision,at,time", "to", ""},
    {"template", "each", ""},
    {"d,dir,path", "directory", ""},
    {"expires,expiry,lifetime,valid", "ttl", ""},
    {"expires,expiry,ttl,days", "lifetime", ""},
    {"ttl,expires", "lease", " ID"},
    {"raw,value,value-only", "print-value-only", ""},
    {"rollback,to", "release", " ID"},
    {"timeout", "command-timeout", ""},
    {"u", "user", ""},
    {"ca,ca-file", "cacert", ""},
    {"v,verbose", "debug", ""}};

static size_t flag_cost(const char *typed, const char *name)
{
    const size_t cost = spelling_cost(typed, name);
    const bool is_part = strlen(typed) > 2 && strlen(name) > 2 &&
                         (strstr(name, typed) != NULL ||
                          strncmp(typed, name, strlen(name)) == 0);
    return cost == UNLIKE && is_part ? 5 : cost;
}

static void compare_flag(const char *typed, const char *name,
                         struct guess *best)
{
    char text[WORD_SIZE];
    for (size_t i = 0; i < count_of(flag_synonyms); i++) {
        if (strcmp(flag_synonyms[i].flag, name) == 0 &&
            lists(flag_synonyms[i].typed, typed)) {
            (void)snprintf(text, sizeof text, "%s%s", name,
                           flag_synonyms[i].value);
            consider(best, text, 1);
        }
    }
    if (strlen(typed) > 1) {
        consider(best, name, flag_cost(typed, name));
    }
}

/* `flag` is the argument as it was typed. */
static struct guess guess_flag(const struct ctl_command *c, const char *flag)
{
    char typed[WORD_SIZE];
    flag += strspn(flag, "-");
    (void)snprintf(typed, sizeof typed, "%.*s", (int)strcspn(flag, "="), flag);
    struct guess best = {.cost = UNLIKE};
    for (size_t i = 0; i < ctl_flags_count(c->flags); i++) {
        compare_flag(typed, c->flags[i].name, &best);
    }
    for (const struct ctl_flag *f = ctl_global_flags; f->name != NULL; f++) {
        if (contract_takes(c, f->name)) {
            compare_flag(typed, f->name, &best);
        }
    }
    compare_flag(typed, "help", &best);
    return best;
}

void suggest_flag(const struct args *a, const char *error)
{
    /* etcdctl's two messages end with the flag. */
    const char *flag = strstr(error, " -");
    if (strncmp(error, "unknown ", 8) != 0 || flag == NULL) {
        return;
    }
    const char *synopsis = ctl_synopsis(a->command);
    const struct guess best = guess_flag(a->command, flag + 1);
    const bool runs_command =
        strstr(synopsis, "COMMAND]") != NULL && a->words_count > 1;
    if (best.cost < UNLIKE) {
        ctl_note("Did you mean '--%s'?", best.name);
    }
    if (runs_command) {
        ctl_note("If the flag belongs to the command to run, put -- before "
                 "that command.");
    } else if (best.cost == UNLIKE && strstr(synopsis, "VALUE") != NULL) {
        ctl_note("If this is the value, put -- before it.");
    } else if (best.cost == UNLIKE && synopsis[0] != '\0') {
        ctl_note("Usage: keelfs %s %s", a->command->name, synopsis);
    }
}

void suggest_leading_flag(int argc, char *const *argv)
{
    for (int at = 1; at < argc; at++) {
        char *words[] = {argv[at], argv[at + 1], NULL};
        int count = at + 1 < argc ? 2 : 1;
        const char *word;
        const struct ctl_command *c = ctl_find(&count, words, &word);
        const bool is_named =
            c != NULL && strlen(word) == strcspn(c->name, " ");
        if (!is_named || args_flag_size(c, argv[0]) > 0) {
            continue;
        }
        const struct guess best = guess_flag(c, argv[0]);
        if (best.cost < UNLIKE) {
            ctl_note("For 'keelfs %s', did you mean '--%s'?", c->name,
                     best.name);
        }
        return;
    }
}
