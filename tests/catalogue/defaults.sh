# The functions of an entry that does not define its own. README.md describes them.

prepare() { :; }

# Replaces the line that has an earlier number, or else appends it.
edit() {
    local old
    old=$(grep -snxF -f <(for i in {100..140}; do echo "${line//@/$i}"; done) "$file" | cut -d: -f1)
    if [[ -n $old ]]; then
        sed -i "${old}c\\${line//@/$1}" "$file"
    else
        echo "${line//@/$1}" >>"$file"
    fi
}

spoil() { echo "$typo" >>"$file"; }

mend() { sed -i '$d' "$file"; }

# For the probes of name servers: prints the last byte of a name's address.
ask() { host -W 1 -R 0 "$1" 127.0.0.1 | sed -n 's/.* has address 10\.0\.0\.//p'; }
