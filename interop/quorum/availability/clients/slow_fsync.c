/* Delays each fsync and fdatasync by 300 ms while the file that SLOW_FSYNC names exists (LD_PRELOAD). */
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { DELAY_US = 300000 };

static int delayed(long call, int fd) {
    const char *trigger = getenv("SLOW_FSYNC");
    if (trigger && access(trigger, F_OK) == 0) usleep(DELAY_US);
    return syscall(call, fd);
}

int fsync(int fd) { return delayed(SYS_fsync, fd); }

int fdatasync(int fd) { return delayed(SYS_fdatasync, fd); }
