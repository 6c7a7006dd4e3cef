/* Runs the workload that libraries.py describes with the C client. */
#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
#include <zookeeper.h>

enum { BATCH = 8, PAUSE_US = 100000 };

static zhandle_t *zk;
static sem_t connected, replies;

static int succeeded(int code) {
    if (code != ZOK) printf("error %s\n", zerror(code));
    return code == ZOK;
}

static void on_write(int code, const struct Stat *stat, const void *context) {
    (void)context;
    if (succeeded(code)) printf("write %d\n", stat->version);
    sem_post(&replies);
}

static void on_read(int code, const struct Stat *stat, const void *path) {
    if (succeeded(code)) printf("watch %s %d\n", (const char *)path, stat->version);
}

/* Sets a watch on the node in `path`, at first and after each event. */
static void watch(zhandle_t *handle, int type, int state, const char *event_path, void *path) {
    (void)state, (void)event_path;
    if (type != ZOO_SESSION_EVENT) succeeded(zoo_awexists(handle, path, watch, path, on_read, path));
}

static void on_state(zhandle_t *handle, int type, int state, const char *path, void *context) {
    static int was_connected;
    (void)handle, (void)type, (void)path, (void)context;
    if (state == ZOO_CONNECTED_STATE && !was_connected) {
        was_connected = 1;
        sem_post(&connected);
    } else {
        printf("state %d\n", state);
    }
}

int main(int count, char **args) {
    if (count != 5) return 2;
    setvbuf(stdout, NULL, _IOLBF, 0);
    sem_init(&connected, 0, 0);
    sem_init(&replies, 0, 0);
    zk = zookeeper_init(args[1], on_state, atoi(args[2]), NULL, NULL, 0);
    if (!zk) return 1;
    sem_wait(&connected);
    watch(zk, ZOO_CHANGED_EVENT, 0, NULL, args[3]);
    watch(zk, ZOO_CHANGED_EVENT, 0, NULL, args[4]);
    for (int version = 0;; usleep(PAUSE_US)) {
        for (int i = 0; i < BATCH; i++, version++) {
            if (!succeeded(zoo_aset(zk, args[3], "", 0, version % 2 == 0 ? version : -1, on_write, NULL))) return 1;
        }
        for (int i = 0; i < BATCH; i++) sem_wait(&replies);
    }
}
