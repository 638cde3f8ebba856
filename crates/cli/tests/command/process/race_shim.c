/* Preloaded into the guard to force a race. Once the file `victim` holds a pid, that process is killed right after the
   guard has next listed its children, and the guard continues only when the victim's children are orphans. The file is
   then renamed to `killed`. The guard also gets no cgroup, so it has only its walk of /proc. */
#define _GNU_SOURCE
#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>

static int is_guard(void) {
    char name[16] = "";
    return prctl(PR_GET_NAME, name) == 0 && strcmp(name, "leasehold-guard") == 0;
}

int closedir(DIR *directory) {
    int (*real)(DIR *) = dlsym(RTLD_NEXT, "closedir");
    int result = real(directory), victim;
    FILE *file = is_guard() ? fopen("victim", "r") : NULL;
    if (file) {
        siginfo_t end;
        if (fscanf(file, "%d", &victim) == 1 && victim > 1 && kill(victim, SIGKILL) == 0) {
            while (waitid(P_PID, victim, &end, WEXITED | WNOWAIT) != 0 && errno == EINTR) {}
            rename("victim", "killed");
        }
        fclose(file);
    }
    return result;
}

int mkdir(const char *path, mode_t mode) {
    int (*real)(const char *, mode_t) = dlsym(RTLD_NEXT, "mkdir");
    if (!is_guard())
        return real(path, mode);
    errno = EACCES;
    return -1;
}
