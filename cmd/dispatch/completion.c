/* `completion bash` and `completion zsh` print a completion script that is
 * generated from the table of commands. */

#include <stdio.h>
#include <string.h>

#include "cmd/ctl/message.h"
#include "cmd/dispatch/flag_contract.h"
#include "cmd/dispatch/table.h"

/* Debian 12's ccache overlooks a change of an embedded file, unless it finds
 * the word __TIME__ here. */
static const char completion_keys[] = {
#embed "completion_keys.bash" suffix(, 0)
};

static void print_flag(const struct ctl_flag *f)
{
    (void)printf(" --%s%s", f->name, f->kind == CTL_BOOL ? "" : "=");
}

/* Prints a pattern for the global flags whose value may be the next word. */
static void print_flags_with_values(void)
{
    for (const struct ctl_flag *f = ctl_global_flags; f->name != NULL; f++) {
        if (f->kind != CTL_BOOL) {
            (void)printf("%s--%s", f == ctl_global_flags ? "" : "|", f->name);
        }
        if (f->kind != CTL_BOOL && f->letter != 0) {
            (void)printf("|-%c", f->letter);
        }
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

static void print_command(const struct ctl_command *c)
{
    (void)printf("%s:", c->name);
    for (size_t i = 0; i < ctl_flags_count(c->flags); i++) {
        print_flag(&c->flags[i]);
    }
    if (c->main_flags != NULL) {
        print_main_flags(c);
    }
    for (const struct ctl_flag *f = ctl_global_flags; f->name != NULL; f++) {
        if (c->main == NULL && contract_takes(c, f->name)) {
            print_flag(f);
        }
    }
    (void)printf(":%s\n", ctl_synopsis(c));
}

/* Prints the function up to the first line of its list of commands. That line
 * has the flags that may precede a command. */
static void print_function(void)
{
    (void)fputs("_keelfs() {\n"
                "    local cur=${COMP_WORDS[COMP_CWORD]} line word flags "
                "words='' value=''\n"
                "    local synopsis\n"
                "    local -a found=()\n"
                "    local -a said=()\n"
                "    COMPREPLY=()\n"
                "    # The shell splits a flag's value at = and :.\n"
                "    for word in \"${COMP_WORDS[@]:1:COMP_CWORD-1}\"; do\n"
                "        case $value,$word in\n"
                "        *,= | *,: | *,:: | *,=:) value=1 ;;\n"
                "        1,*) value='' ;;\n"
                "        *) case $word in\n"
                "            ",
                stdout);
    print_flags_with_values();
    (void)fputs(") value=1 ;;\n"
                "            -*) ;;\n"
                "            *) said+=(\"$word\") ;;\n"
                "            esac ;;\n"
                "        esac\n"
                "    done\n"
                "    while IFS=: read -r line flags synopsis; do\n"
                "        [[ \"${said[*]} \" != \"$line \"* ]] || "
                "found=(\"$line\" \"$flags\" \"$synopsis\")\n"
                "        if [[ $cur == -* ]]; then\n"
                "            [[ \"${said[*]} \" == \"${line:+$line }\"* ]] && "
                "words=$flags\n"
                "        elif [[ ${#said[@]} == 0 || ( ${#said[@]} == 1 && "
                "$line == \"${said[0]} \"* ) ]]; then\n"
                "            word=($line)\n"
                "            words+=\" ${word[${#said[@]}]}\"\n"
                "        fi\n"
                "    done <<'COMMANDS'\n"
                ":",
                stdout);
    for (const struct ctl_flag *f = ctl_global_flags; f->name != NULL; f++) {
        print_flag(f);
    }
    (void)putchar('\n');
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
    (void)fputs(zsh ? "_keelfs_keys() { return 1; }\n" : completion_keys,
                stdout);
    print_function();
    for (size_t g = 0; g < ctl_groups_count; g++) {
        for (size_t i = 0; i < ctl_groups[g].count; i++) {
            print_command(&ctl_groups[g].commands[i]);
        }
    }
    (void)puts("COMMANDS\n"
               "    [[ $cur != -* && ${#found[@]} == 3 ]] &&\n"
               "        _keelfs_keys \"${found[@]}\" \"${2-$cur}\" && return\n"
               "    [[ -z $value ]] || return 0\n"
               "    COMPREPLY=($(compgen -W \"$words\" -- \"$cur\"))\n"
               "    [[ ${COMPREPLY[0]} == *= ]] && compopt -o nospace "
               "2>/dev/null\n"
               "}\n"
               "complete -o default -F _keelfs keelfs");
    return 0;
}
