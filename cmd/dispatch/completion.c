/* `completion bash` and `completion zsh` print a completion script that is
 * generated from the table of commands. */

#include <stdio.h>
#include <string.h>

#include "cmd/ctl/session.h"
#include "cmd/dispatch/table.h"

static void print_flags(const struct ctl_flag *flags)
{
    for (size_t i = 0; i < ctl_flags_count(flags); i++) {
        (void)printf(" --%s%s", flags[i].name,
                     flags[i].kind == CTL_BOOL ? "" : "=");
    }
}

/* Prints the flags of a command that parses its own arguments, except those
 * that are ignored or obsolete. */
static void print_main_flags(const struct ctl_command *c)
{
    size_t count;
    const struct flag *table = c->main_flags(&count);
    for (size_t i = 0; i < count; i++) {
        const struct flag *row = &table[i];
        if (row->fate == FLAG_USED && strcmp(row->group, FLAG_GROUP_OLD) != 0) {
            (void)printf(" --%s%s", row->name,
                         flag_placeholder(row->kind)[0] == '\0' ? "" : "=");
        }
    }
}

int ctl_completion(const struct args *a)
{
    const bool zsh = a->words_count == 1 && strcmp(a->words[0], "zsh") == 0;
    if (a->words_count != 1 || (!zsh && strcmp(a->words[0], "bash") != 0)) {
        ctl_fail(CTL_BAD_ARGS, "'keelfs completion' needs the name of a shell "
                               "as its argument: bash or zsh");
    }
    if (zsh) { /* zsh can run bash's completion functions */
        (void)puts("autoload -U +X compinit && compinit\n"
                   "autoload -U +X bashcompinit && bashcompinit");
    }
    (void)printf("# source <(keelfs completion %s)\n", a->words[0]);
    (void)puts(
        "_keelfs() {\n"
        "    local cur=${COMP_WORDS[COMP_CWORD]} line word flags words=''\n"
        "    local -a said=()\n"
        "    COMPREPLY=()\n"
        "    for word in \"${COMP_WORDS[@]:1:COMP_CWORD-1}\"; do\n"
        "        [[ $word == -* || $word == = ]] || said+=(\"$word\")\n"
        "    done\n"
        "    while IFS=: read -r line flags; do\n"
        "        if [[ ${#said[@]} == 0 || ( ${#said[@]} == 1 && "
        "$line == \"${said[0]} \"* ) ]]; then\n"
        "            word=($line)\n"
        "            words+=\" ${word[${#said[@]}]}\"\n"
        "        fi\n"
        "        if [[ $cur == -* && \"${said[*]} \" == \"$line \"* ]]; "
        "then\n"
        "            words=$flags\n"
        "            break\n"
        "        fi\n"
        "    done <<'COMMANDS'");
    for (size_t g = 0; g < ctl_groups_count; g++) {
        for (size_t i = 0; i < ctl_groups[g].count; i++) {
            const struct ctl_command *c = &ctl_groups[g].commands[i];
            (void)printf("%s:", c->name);
            print_flags(c->flags);
            if (c->main == NULL) {
                print_flags(ctl_global_flags);
            } else if (c->main_flags != NULL) {
                print_main_flags(c);
            }
            (void)putchar('\n');
        }
    }
    (void)puts("COMMANDS\n"
               "    COMPREPLY=($(compgen -W \"$words\" -- \"$cur\"))\n"
               "    [[ ${COMPREPLY[0]} == *= ]] && compopt -o nospace "
               "2>/dev/null\n"
               "}\n"
               "complete -o default -F _keelfs keelfs");
    return 0;
}
