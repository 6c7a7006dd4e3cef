/* Drives the synchronous API of the C client. ../driver.py defines the protocol. */
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <zookeeper.h>

struct call {
    char op[16], path[128];
    int size;
};

static zhandle_t *zk;

static void on_event(zhandle_t *handle, int type, int state, const char *path, void *context) {
    (void)handle, (void)type, (void)path, (void)context;
    if (state == ZOO_CONNECTED_STATE || state == ZOO_READONLY_STATE) puts("ready");
}

static void *run(void *argument) {
    struct call *call = argument;
    char child[160], value[160] = "", *data = calloc(call->size + 1, 1);
    int code, room = sizeof value - 1, is_ephemeral = !strcmp(call->op, "ephemeral");
    snprintf(child, sizeof child, "%s/%s", call->path, is_ephemeral ? "e" : "n");
    if (is_ephemeral || !strcmp(call->op, "create")) {
        code = zoo_create(zk, child, data, call->size, &ZOO_OPEN_ACL_UNSAFE, is_ephemeral ? ZOO_EPHEMERAL : ZOO_SEQUENCE, value, room);
    } else if (!strcmp(call->op, "set")) {
        struct Stat stat = {0};
        code = zoo_set2(zk, call->path, data, call->size, -1, &stat);
        snprintf(value, sizeof value, "%d", stat.dataLength);
    } else if (!strcmp(call->op, "get")) {
        code = zoo_get(zk, call->path, 0, value, &room, NULL);
    } else {
        zoo_op_t ops[2];
        zoo_op_result_t results[2];
        zoo_create_op_init(&ops[0], child, "", 0, &ZOO_OPEN_ACL_UNSAFE, ZOO_SEQUENCE, value, room);
        zoo_set_op_init(&ops[1], call->path, data, call->size, -1, NULL);
        code = zoo_multi(zk, 2, ops, results);
    }
    if (code == ZOK) printf("%s ok %s\n", call->path, value);
    else printf("%s error %d\n", call->path, code);
    free(data);
    free(call);
    return NULL;
}

int main(int count, char **args) {
    setlinebuf(stdout);
    zoo_set_debug_level(ZOO_LOG_LEVEL_WARN);
    zk = zookeeper_init(args[1], on_event, atoi(args[2]), NULL, NULL, count > 3 ? ZOO_READONLY : 0);
    if (!zk) return 1;
    for (;;) {
        pthread_t thread;
        struct call *call = malloc(sizeof *call);
        if (scanf("%15s %127s %d", call->op, call->path, &call->size) != 3) return 0;
        if (pthread_create(&thread, NULL, run, call) || pthread_detach(thread)) return 1;
    }
}
