/* steps PROGRAM ARGUMENT...: runs it, and holds each system call that changes or syncs a file.
 *
 * For each it prints "CALL /proc/THREAD/fd/DESCRIPTOR" and reads a letter: g lets the call go on, f fails it with ENOSPC,
 * and anything else kills the program. It exits with the program's code, or with 137. */

#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#define CALLS(X) X(renameat2) X(unlinkat) X(mkdirat) X(pwrite64) X(utimensat) X(fsync) X(fdatasync) X(syncfs)
#define LOAD(field) BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, field))
#define HOLD BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF)
#define RULE(call) BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_##call, 0, 1), HOLD,
#define NAME(call) number == SYS_##call ? #call :

static const char *name_of(int number) { return CALLS(NAME) "create"; }

/* The filter holds for this process, too, which makes none of these calls. */
static int listen_to_calls(void) {
    struct sock_filter rules[] = {
        LOAD(nr),
        CALLS(RULE)
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_openat, 0, 3),
        LOAD(args[2]),
        BPF_JUMP(BPF_JMP | BPF_JSET | BPF_K, O_CREAT, 0, 1),
        HOLD,
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    struct sock_fprog filter = {sizeof rules / sizeof *rules, rules};
    if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)) return -1;
    return syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_NEW_LISTENER, &filter);
}

int main(int count, char **words) {
    if (count < 2) return 2;
    int listener = listen_to_calls();
    pid_t child = listener < 0 ? -1 : fork();
    if (child == 0) {
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        dup2(STDERR_FILENO, STDOUT_FILENO);
        execvp(words[1], words + 1);
    }
    int end = child <= 0 ? -1 : syscall(SYS_pidfd_open, child, 0);
    if (end < 0) {
        perror("steps");
        return 2;
    }
    struct pollfd events[] = {{end, POLLIN, 0}, {listener, POLLIN, 0}};
    while (poll(events, 2, -1) > 0 && !events[0].revents) {
        struct seccomp_notif call = {0};
        if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &call)) continue;
        printf("%s /proc/%u/fd/%d\n", name_of(call.data.nr), call.pid, (int)call.data.args[0]);
        fflush(stdout);
        int letter = getchar();
        if (letter != 'g' && letter != 'f') break;
        struct seccomp_notif_resp answer = {.id = call.id};
        if (letter == 'g') answer.flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE;
        else answer.error = -ENOSPC;
        ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &answer);
    }
    int status;
    kill(child, SIGKILL);
    waitpid(child, &status, 0);
    return WIFEXITED(status) ? WEXITSTATUS(status) : 137;
}
