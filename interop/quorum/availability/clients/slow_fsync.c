/* Delays each fsync, fdatasync and O_DSYNC write by 300 ms while the file that SLOW_FSYNC names exists (LD_PRELOAD). */
#include <fcntl.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { DELAY_US = 300000 };

static void delay(void) {
    const char *trigger = getenv("SLOW_FSYNC");
    if (trigger && access(trigger, F_OK) == 0) usleep(DELAY_US);
}

static int delayed(long call, int fd) {
    delay();
    return syscall(call, fd);
}

int fsync(int fd) { return delayed(SYS_fsync, fd); }

int fdatasync(int fd) { return delayed(SYS_fdatasync, fd); }

ssize_t pwrite64(int fd, const void *bytes, size_t count, off_t offset) {
    if (fcntl(fd, F_GETFL) & O_DSYNC) delay();
    return syscall(SYS_pwrite64, fd, bytes, count, offset);
}
