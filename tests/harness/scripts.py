"""What ordinary programs do in a directory, to be compared with a local disk."""

import os
import subprocess

from harness import calls

# bash runs each script in an empty directory, on the mount and on a local disk.
SCRIPTS = {
    "redirections": """
        echo one > f; echo two >> f; { echo a; /bin/echo b; (echo c); } > g
        exec 3> h; echo x >&3; /bin/echo y >&3; cat h; exec 3>&-
        : > empty; cat < f > copy; /bin/echo err 2> e >&2; echo both &> all; cat f g h e all""",
    "here documents": """
        export TMPDIR=$PWD; cat <<X
$(head -c 70000 /dev/zero | tr '\\0' y | cksum)
X
        cksum <<<"$(head -c 100000 /dev/zero | tr '\\0' x)"; cat <(echo sub) > p; cat p""",
    "jobs in the background": """
        { (until [ -d go ]; do sleep .05; done; echo late) & echo early; } > f; mkdir go; wait; rmdir go; cat f
        for i in 1 2 3; do echo $i >> g & wait; done; cat g""",
    "one file opened twice": """
        exec 3<> f; echo first >&3; cat f; echo second >> f; cat <&3; exec 3>&-; cat f
        echo abc > g; exec 4< g; exec 5>> g; echo def >&5; cat <&4; exec 4<&- 5>&-""",
    "what is gone": """
        echo data > f; exec 3< f; rm f; cat <&3; exec 3<&-
        echo new > g; exec 3> g; mv g h; echo moved >&3; exec 3>&-; cat h; ls
        echo again > k; cat /dev/stdin < k; exec 3< k; rm k; cat /dev/fd/3""",
    "pipelines": """
        seq 1000 | tee f | tail -n 1; (yes | head -n 3) > g; cat g; sort -r f | head -n 2 > s; cat s
        sort -o f -rn f; head -n 2 f; sed -i 's/^9/nine/' f; grep -c nine f""",
    "a shared offset": """
        python3 -c '
import os
fd = os.open("f", os.O_RDWR | os.O_CREAT, 0o644)
for n in range(5):
    if os.fork() == 0:
        os.write(fd, b"%d " % n); os._exit(0)
    os.wait()
os.lseek(fd, 0, 2); os.write(fd, b"end"); print(os.fstat(fd).st_size, os.pread(fd, 99, 0))'; cat f""",
    "subprocess": """
        python3 -c '
import subprocess
with open("f", "w") as f:
    f.write("header\\n"); f.flush()
    subprocess.run(["echo", "body"], stdout=f)
print(open("f").read(), end="")
with open("g", "w") as g:
    p = subprocess.Popen("sleep .2; echo late", shell=True, stdout=g)
p.wait(); print(open("g").read(), end="")'""",
    "truncation": """
        echo 0123456789 > f; truncate -s 4 f; cat f; truncate -s 6 f; od -c f
        python3 -c '
f = open("f", "r+"); f.seek(2); f.truncate(); f.write("xy"); f.flush()
import os; print(os.stat("f").st_size, os.fstat(f.fileno()).st_size)'; cat f""",
    "several writers of one stream": """
        seq 3 | tee a b | tee -a c > d; cat a b c d | cksum""",
    "two that append": """
python3 -c '
a=open("f","a"); b=open("f","a")
for i in range(5):
  a.write("a%d\\n"%i); a.flush(); b.write("b%d\\n"%i); b.flush()
print(open("f").read())'""",
    "holes and ends": """
python3 -c '
f = open("f", "wb+"); f.seek(10); f.write(b"x"); f.seek(0); print(f.read())
f.seek(0, 2); print(f.tell()); f.truncate(3); f.seek(0); print(f.read())
f.close(); print(open("f", "rb").read())'""",
    "read on after an append": """
        printf 'aaa\\nbbb\\n' > f; exec 3<f; read x <&3; printf 'ccc\\n' >> f; cat <&3; echo $x""",
    "an exit trap": """
        trap 'echo bye >> f' EXIT; echo hi > f; (exit 3); echo $? >> f; cat f""",
    "a coprocess": """
        coproc cat > f; echo hi >&${COPROC[1]}; eval "exec ${COPROC[1]}>&-"; wait; cat f""",
    "two descriptors": """
        exec 3>f 4>>f; echo 3 >&3; echo 4 >&4; echo 33 >&3; exec 3>&- 4>&-; cat f""",
    "noclobber": """
        set -C; echo a > f; echo b > f; echo $?; echo c >| f; cat f""",
    "loops over lines": """
        seq 5 > f; mapfile -t a < f; echo ${a[@]}; while read l; do echo $l; done < f > g; cat g; while read l
        do echo x$l >> h; done < f; cat h""",
    "temporary files": """
python3 -c '
import os,tempfile
fd, n = tempfile.mkstemp(dir="."); os.write(fd, b"v1"); os.fsync(fd); os.close(fd)
os.replace(n, "f"); print(open("f").read(), os.listdir("."))
with tempfile.NamedTemporaryFile(dir=".") as t: t.write(b"q"); t.flush(); print(os.stat(t.name).st_size)
with tempfile.TemporaryFile(dir=".") as t: t.write(b"q"); t.seek(0); print(t.read())
print(os.listdir("."))'""",
    "here documents that append": """
cat >> f <<X
a
X
cat >> f <<'X'
$b
X
cat f; bash -c 'cat > g' <<< hi; cat g""",
    "written after it was removed": """
        exec 3>f; echo a >&3; rm f; echo b >&3; echo new > f; exec 3>&-; cat f; ls""",
    "written after it was renamed": """
        exec 3>>f; echo a >&3; mv f g; echo b >&3; exec 3>&-; cat g; ls""",
    "awk's own files": """
        seq 10 > f; awk '{print > ("o" $1%3)}' f; cat o0 o1 o2; awk '{s+=$1} END {print s > "sum"}' f; cat sum
        awk '{print >> "app"; close("app")}' f; cat app | wc -l""",
    "read and written by one descriptor": """
        exec 5<>f; echo abc >&5; exec 5>&-; exec 5<>f; read x <&5; echo def >&5; exec 5>&-; cat f; echo $x""",
    "a pid file": """
        (echo $BASHPID > pid; until [ -d seen ]; do sleep .05; done; rm pid) &
        until [ -s pid ]; do sleep .05; done; kill -0 $(cat pid) && echo alive; mkdir seen; wait; rmdir seen; ls""",
    "signals while writing": """
        trap 'n=$((n+1))' USR1; n=0; (for i in $(seq 30); do kill -USR1 $$; sleep .01
        done) & for i in $(seq 60); do echo $i >> f || echo bad; done; wait; wait; wc -l < f""",
    "many writers of one file": """
        diff <(seq 3) <(seq 4) > d; cat d; seq 3 | xargs -I{} sh -c 'echo {} >> x'; cat x
        seq 4 | xargs -P4 -I{} sh -c 'echo {} > y{}'; cat y*""",
}


def run(script, where, wrap=()):
    """Returns the script's output, status and files. `wrap` is a command prefix for bash."""
    os.makedirs(where)
    done = subprocess.run([*wrap, "bash", "-c", script], cwd=where, stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT)
    files = {name: calls.read(os.path.join(where, name)) for name in sorted(os.listdir(where))}
    return done.stdout, done.returncode, files
