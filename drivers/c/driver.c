// The driver of nats.c 3.13 or newer. It reads and writes JSON with cJSON.
//
//   cc -o driver drivers/c/driver.c $(pkg-config --cflags --libs libnats libcjson) -pthread
//   refjs conform client --driver ./driver
//
// A driver lives for one scenario, so it does not free the objects that the library returns.

#include <cjson/cJSON.h>
#include <nats/nats.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define UNSUPPORTED ((natsStatus)-1)
#define TIMEOUT_MS 2000
#define FOREVER_MS 3600000
#define MILLISECOND 1000000LL
#define COUNT(array) (int)(sizeof(array) / sizeof(*(array)))
#define TRY(call) do { natsStatus s_ = (call); if (s_ != NATS_OK) return s_; } while (0)

static const char *SUPPORTS[] = {
    "reconnect", "drain_subscription", "publish_complete", "ack", "stream_info", "get_message", "list_streams",
    "list_consumers", "create_consumer", "delete_consumer", "purge_stream", "kv_delete", "kv_purge", "object_delete",
    "object_list", "object_watch", "connect.max_pending", "subscribe.iterator", "subscribe.queue",
    "subscribe.max_messages", "push.iterator", "ordered_push.iterator", "ordered_push.heartbeat_ms",
    "ordered_push.new_only", "fetch.expires_ms", "fetch.heartbeat_ms", "fetch.max_bytes", "fetch.no_wait", "fetch.keep",
    "consume.heartbeat_ms", "consume.group", "kv_watch.history", "kv_watch.iterator", "kv_watch.start",
};
static const char *REPORTS[] = {"end", "ready", "not_found"};

static cJSON *instruction, *result;
static natsConnection *nc;
static jsCtx *js;
static natsSubscription *sub;
static natsMsg *kept;
static kvStore *kv;
static kvWatcher *key_watcher;
static objStore *objects;
static objStoreWatcher *object_watcher;
static jsErrCode api_error;
static int64_t work_ms;
static bool acks;

// The acks of the current publish_many, by the value that was published.
static pthread_mutex_t acks_lock = PTHREAD_MUTEX_INITIALIZER;
static cJSON *sequences;

static const char *text(const char *name) { return cJSON_GetStringValue(cJSON_GetObjectItem(instruction, name)); }
static bool flag(const char *name) { return cJSON_IsTrue(cJSON_GetObjectItem(instruction, name)); }

static int64_t number(const char *name, int64_t otherwise) {
    cJSON *value = cJSON_GetObjectItem(instruction, name);
    return cJSON_IsNumber(value) ? (int64_t)value->valuedouble : otherwise;
}

static void print_event(const char *event, cJSON *fields) {
    cJSON_AddStringToObject(fields, "event", event);
    char *line = cJSON_PrintUnformatted(fields);
    printf("%s\n", line);
    free(line);
    cJSON_Delete(fields);
}

static cJSON *add_data(cJSON *fields, const char *data, int length) {
    while (length > 0 && data[length - 1] == ' ') length--;
    char *copy = strndup(length ? data : "", length);
    cJSON_AddStringToObject(fields, "data", copy);
    free(copy);
    return fields;
}

static void emit(const char *event, const char *data) {
    print_event(event, add_data(cJSON_CreateObject(), data, strlen(data)));
}

static void emit_message(const void *data, int length) {
    print_event("message", add_data(cJSON_CreateObject(), data, length));
}

static void add_sequence(uint64_t sequence) {
    cJSON_AddItemToArray(cJSON_AddArrayToObject(result, "seqs"), cJSON_CreateNumber(sequence));
}

static natsStatus add_values(char **values, int count) {
    cJSON *list = cJSON_AddArrayToObject(result, "values");
    for (int i = 0; i < count; i++) cJSON_AddItemToArray(list, cJSON_CreateString(values[i]));
    return NATS_OK;
}

// Callbacks and background loops.

static void on_error(natsConnection *c, natsSubscription *s, natsStatus status, void *closure) {
    emit(s ? "error" : "notice", natsStatus_GetText(status));
}

static void on_closed(natsConnection *c, void *closure) { emit("closed", ""); }
static void on_complete(void *closure) { emit("end", ""); }

static void on_fetch_complete(natsConnection *c, natsSubscription *s, natsStatus status, void *closure) {
    if (status != NATS_OK) emit("error", natsStatus_GetText(status));
}

static void on_message(natsConnection *c, natsSubscription *s, natsMsg *message, void *closure) {
    if (work_ms) nats_Sleep(work_ms);
    emit_message(natsMsg_GetData(message), natsMsg_GetDataLength(message));
    if (acks) natsMsg_Ack(message, NULL);
    natsMsg_Destroy(message);
}

static void on_publish_ack(jsCtx *context, natsMsg *message, jsPubAck *ack, jsPubAckErr *error, void *closure) {
    char *value = strndup(natsMsg_GetData(message), natsMsg_GetDataLength(message));
    pthread_mutex_lock(&acks_lock);
    if (ack) cJSON_AddNumberToObject(sequences, value, ack->Sequence);
    pthread_mutex_unlock(&acks_lock);
    free(value);
    natsMsg_Destroy(message);
}

// Reports the status of a call that asked for the next item, and returns whether the loop goes on.
static bool goes_on(natsStatus status) {
    if (status == NATS_OK || status == NATS_TIMEOUT) return true;
    emit("error", natsStatus_GetText(status));
    if (status == NATS_SLOW_CONSUMER || status == NATS_MISMATCH || status == NATS_MISSED_HEARTBEAT) return true;
    emit("end", "");
    return false;
}

static void *read_messages(void *subscription) {
    for (natsMsg *message = NULL; goes_on(natsSubscription_NextMsg(&message, subscription, FOREVER_MS)); message = NULL)
        if (message) on_message(nc, subscription, message, NULL);
    return NULL;
}

static void *read_entries(void *watcher) {
    natsStatus status;
    for (kvEntry *entry = NULL; goes_on(status = kvWatcher_Next(&entry, watcher, FOREVER_MS)); entry = NULL) {
        if (entry) emit_message(kvEntry_Value(entry), kvEntry_ValueLen(entry));
        else if (status == NATS_OK) emit("ready", "");
    }
    return NULL;
}

static void *read_objects(void *watcher) {
    for (objStoreInfo *info = NULL; goes_on(objStoreWatcher_Next(&info, watcher, FOREVER_MS)); info = NULL)
        if (info) emit("message", info->Meta.Name);
    return NULL;
}

static natsStatus start_thread(void *(*loop)(void *), void *source) {
    pthread_t thread;
    return pthread_create(&thread, NULL, loop, source) ? NATS_SYS_ERROR : NATS_OK;
}

static natsStatus start_reading(void) {
    return flag("iterator") ? start_thread(read_messages, sub) : natsSubscription_SetOnCompleteCB(sub, on_complete, NULL);
}

// Core NATS.

static natsStatus op_connect(void) {
    natsOptions *options;
    TRY(natsOptions_Create(&options));
    natsOptions_SetURL(options, text("url"));
    natsOptions_SetTimeout(options, TIMEOUT_MS);
    natsOptions_SetMaxReconnect(options, -1);
    natsOptions_SetReconnectWait(options, 250);
    natsOptions_SetPingInterval(options, 1000);
    natsOptions_SetMaxPingsOut(options, 3);
    natsOptions_SetErrorHandler(options, on_error, NULL);
    natsOptions_SetClosedCB(options, on_closed, NULL);
    TRY(natsConnection_Connect(&nc, options));
    jsOptions settings;
    jsOptions_Init(&settings);
    settings.Wait = TIMEOUT_MS;
    settings.PublishAsync.MaxPending = number("max_pending", 0);
    settings.PublishAsync.AckHandler = on_publish_ack;
    return natsConnection_JetStream(&js, nc, &settings);
}

static natsStatus op_reconnect(void) { return natsConnection_Reconnect(nc); }
static natsStatus op_flush(void) { return natsConnection_FlushTimeout(nc, TIMEOUT_MS); }
static natsStatus op_send(void) { return natsConnection_PublishString(nc, text("subject"), text("data")); }

static natsStatus op_drain(void) {
    TRY(natsConnection_DrainTimeout(nc, 5000));
    while (!natsConnection_IsClosed(nc)) nats_Sleep(10);
    return NATS_OK;
}

static natsStatus op_close(void) {
    natsConnection_Close(nc);
    return NATS_OK;
}

static natsStatus op_request(void) {
    natsMsg *reply;
    TRY(natsConnection_RequestString(&reply, nc, text("subject"), text("data"), TIMEOUT_MS));
    add_data(result, natsMsg_GetData(reply), natsMsg_GetDataLength(reply));
    return NATS_OK;
}

static natsStatus op_subscribe(void) {
    const char *subject = text("subject"), *queue = text("queue");
    work_ms = number("work_ms", 0);
    if (flag("iterator"))
        TRY(queue ? natsConnection_QueueSubscribeSync(&sub, nc, subject, queue)
                  : natsConnection_SubscribeSync(&sub, nc, subject));
    else
        TRY(queue ? natsConnection_QueueSubscribe(&sub, nc, subject, queue, on_message, NULL)
                  : natsConnection_Subscribe(&sub, nc, subject, on_message, NULL));
    if (number("max_messages", 0)) TRY(natsSubscription_AutoUnsubscribe(sub, number("max_messages", 0)));
    return start_reading();
}

static natsStatus op_stop(void) {
    if (key_watcher) return kvWatcher_Stop(key_watcher);
    if (object_watcher) return objStoreWatcher_Stop(object_watcher);
    return sub && natsSubscription_IsValid(sub) ? natsSubscription_Unsubscribe(sub) : NATS_OK;
}

static natsStatus op_drain_subscription(void) {
    TRY(natsSubscription_DrainTimeout(sub, 5000));
    TRY(natsSubscription_WaitForDrainCompletion(sub, 0));
    return natsSubscription_DrainCompletionStatus(sub);
}

// Publishing and management.

static natsStatus op_publish(void) {
    jsPubAck *ack;
    jsPubOptions options = {.MsgId = text("data")};
    TRY(js_Publish(&ack, js, text("subject"), text("data"), strlen(text("data")), &options, &api_error));
    add_sequence(ack->Sequence);
    return NATS_OK;
}

static natsStatus op_publish_complete(void) {
    jsPubOptions options = {.MaxWait = TIMEOUT_MS};
    return js_PublishAsyncComplete(js, &options);
}

static natsStatus op_publish_many(void) {
    cJSON *value, *values = cJSON_GetObjectItem(instruction, "values"), *seqs = cJSON_AddArrayToObject(result, "seqs");
    jsPubOptions options = {.MaxWait = TIMEOUT_MS};
    pthread_mutex_lock(&acks_lock);
    sequences = cJSON_CreateObject();
    pthread_mutex_unlock(&acks_lock);
    // A value that gets no ack, for whatever reason, is reported as -1.
    cJSON_ArrayForEach(value, values)
        js_PublishAsync(js, text("subject"), value->valuestring, strlen(value->valuestring), &options);
    js_PublishAsyncComplete(js, NULL);
    pthread_mutex_lock(&acks_lock);
    cJSON_ArrayForEach(value, values) {
        cJSON *sequence = cJSON_GetObjectItemCaseSensitive(sequences, value->valuestring);
        cJSON_AddItemToArray(seqs, cJSON_CreateNumber(sequence ? sequence->valuedouble : -1));
    }
    pthread_mutex_unlock(&acks_lock);
    return NATS_OK;
}

static natsStatus op_stream_info(void) {
    jsStreamInfo *info;
    char count[24];
    TRY(js_GetStreamInfo(&info, js, text("stream"), NULL, &api_error));
    add_data(result, count, snprintf(count, sizeof(count), "%llu", (unsigned long long)info->State.Msgs));
    return NATS_OK;
}

static natsStatus op_get_message(void) {
    natsMsg *message;
    TRY(js_GetMsg(&message, js, text("stream"), number("seq", 0), NULL, &api_error));
    add_data(result, natsMsg_GetData(message), natsMsg_GetDataLength(message));
    return NATS_OK;
}

static natsStatus op_list_streams(void) {
    jsStreamNamesList *names;
    TRY(js_StreamNames(&names, js, NULL, &api_error));
    return add_values(names->List, names->Count);
}

static natsStatus op_list_consumers(void) {
    jsConsumerNamesList *names;
    TRY(js_ConsumerNames(&names, js, text("stream"), NULL, &api_error));
    return add_values(names->List, names->Count);
}

static natsStatus op_create_consumer(void) {
    jsConsumerConfig config;
    jsConsumerConfig_Init(&config);
    config.Durable = text("consumer");
    config.AckPolicy = js_AckExplicit;
    return js_AddConsumer(NULL, js, text("stream"), &config, NULL, &api_error);
}

static natsStatus op_delete_consumer(void) { return js_DeleteConsumer(js, text("stream"), text("consumer"), NULL, &api_error); }
static natsStatus op_purge_stream(void) { return js_PurgeStream(js, text("stream"), NULL, &api_error); }

// Consumers.

static jsSubOptions bind_to_consumer(void) {
    jsSubOptions options;
    jsSubOptions_Init(&options);
    options.Stream = text("stream");
    options.Consumer = text("consumer");
    options.ManualAck = acks = true;
    return options;
}

static natsStatus op_open_consumer(void) {
    jsSubOptions options = bind_to_consumer();
    options.ManualAck = false;
    return js_PullSubscribe(&sub, js, NULL, NULL, NULL, &options, &api_error);
}

static natsStatus op_fetch(void) {
    natsMsgList list = {0};
    natsStatus status;
    int64_t expires_ms = number("expires_ms", TIMEOUT_MS);
    jsFetchRequest request = {
        .Batch = number("batch", 1000), .MaxBytes = number("max_bytes", 0), .NoWait = flag("no_wait"),
        .Expires = expires_ms * MILLISECOND, .Heartbeat = number("heartbeat_ms", 0) * MILLISECOND,
    };
    if (request.MaxBytes || request.NoWait || request.Heartbeat) status = natsSubscription_FetchRequest(&list, sub, &request);
    else status = natsSubscription_Fetch(&list, sub, request.Batch, expires_ms, &api_error);
    for (int i = 0; i < list.Count; i++) {
        kept = list.Msgs[i];
        emit_message(natsMsg_GetData(kept), natsMsg_GetDataLength(kept));
        if (!flag("keep")) natsMsg_Ack(kept, NULL);
    }
    // These two statuses are how the library returns an empty batch.
    return status == NATS_TIMEOUT || (status == NATS_NOT_FOUND && request.NoWait) ? NATS_OK : status;
}

static natsStatus op_ack(void) { return natsMsg_AckSync(kept, NULL, &api_error); }

static natsStatus op_consume(void) {
    if (flag("iterator") || number("max_bytes", 0)) return UNSUPPORTED;  // MaxBytes limits the whole subscription.
    TRY(op_stop());  // This releases the subscription of open_consumer.
    jsSubOptions options = bind_to_consumer();
    jsOptions settings;
    jsOptions_Init(&settings);
    settings.PullSubscribeAsync.FetchSize = number("batch", 0);
    settings.PullSubscribeAsync.Timeout = FOREVER_MS;  // The server refuses heartbeats for a request that never expires.
    settings.PullSubscribeAsync.Heartbeat = number("heartbeat_ms", 1000);
    settings.PullSubscribeAsync.Group = text("group");
    settings.PullSubscribeAsync.CompleteHandler = on_fetch_complete;
    work_ms = number("work_ms", 0);
    TRY(js_PullSubscribeAsync(&sub, js, NULL, NULL, on_message, NULL, &settings, &options, &api_error));
    return start_reading();
}

static natsStatus subscribe_to_push_consumer(jsSubOptions *options) {
    if (flag("iterator")) TRY(js_SubscribeSync(&sub, js, text("subject"), NULL, options, &api_error));
    else TRY(js_Subscribe(&sub, js, text("subject"), on_message, NULL, NULL, options, &api_error));
    return start_reading();
}

static natsStatus op_push(void) {
    jsSubOptions options = bind_to_consumer();
    return subscribe_to_push_consumer(&options);
}

static natsStatus op_ordered_push(void) {
    jsSubOptions options;
    jsSubOptions_Init(&options);
    options.Ordered = true;
    options.Config.Heartbeat = number("heartbeat_ms", 1000) * MILLISECOND;
    if (flag("new_only")) options.Config.DeliverPolicy = js_DeliverNew;
    return subscribe_to_push_consumer(&options);
}

// Key-value and object stores.

static natsStatus op_open_bucket(void) { return js_KeyValue(&kv, js, text("bucket")); }
static natsStatus op_kv_create(void) { return kvStore_CreateString(NULL, kv, text("key"), text("data")); }
static natsStatus op_kv_update(void) { return kvStore_UpdateString(NULL, kv, text("key"), text("data"), number("revision", 0)); }
static natsStatus op_kv_delete(void) { return kvStore_Delete(kv, text("key")); }
static natsStatus op_kv_purge(void) { return kvStore_Purge(kv, text("key"), NULL); }

static natsStatus op_kv_put(void) {
    uint64_t revision;
    TRY(kvStore_PutString(&revision, kv, text("key"), text("data")));
    add_sequence(revision);
    return NATS_OK;
}

static natsStatus op_kv_get(void) {
    kvEntry *entry;
    TRY(kvStore_Get(&entry, kv, text("key")));
    add_data(result, kvEntry_Value(entry), kvEntry_ValueLen(entry));
    return NATS_OK;
}

static natsStatus op_kv_keys(void) {
    kvKeysList keys;
    kvWatchOptions options = {.Timeout = 10000, .Heartbeat = 1000 * MILLISECOND};
    TRY(kvStore_Keys(&keys, kv, &options));
    return add_values(keys.Keys, keys.Count);
}

static natsStatus op_kv_history(void) {
    kvEntryList list;
    kvWatchOptions options = {.Timeout = 10000, .Heartbeat = 1000 * MILLISECOND};
    TRY(kvStore_History(&list, kv, text("key"), &options));
    cJSON *values = cJSON_AddArrayToObject(result, "values");
    for (int i = 0; i < list.Count; i++) cJSON_AddItemToArray(values, cJSON_CreateString(kvEntry_ValueString(list.Entries[i])));
    return NATS_OK;
}

static natsStatus op_kv_watch(void) {
    kvWatchOptions options = {
        .UpdatesOnly = flag("updates_only"), .IncludeHistory = flag("history"), .ResumeFromRevision = number("start", 0),
        .Heartbeat = 1000 * MILLISECOND,
    };
    TRY(kvStore_WatchAll(&key_watcher, kv, &options));
    return start_thread(read_entries, key_watcher);
}

static natsStatus op_open_objects(void) { return js_ObjectStore(&objects, js, text("bucket")); }
static natsStatus op_object_put(void) { return objStore_PutString(NULL, objects, text("key"), text("data")); }
static natsStatus op_object_delete(void) { return objStore_Delete(objects, text("key")); }

static natsStatus op_object_get(void) {
    char *data;
    TRY(objStore_GetString(&data, objects, text("key"), NULL));
    add_data(result, data, strlen(data));
    return NATS_OK;
}

static natsStatus op_object_list(void) {
    objStoreInfoList *list;
    TRY(objStore_List(&list, objects, NULL));
    cJSON *values = cJSON_AddArrayToObject(result, "values");
    for (int i = 0; i < list->Count; i++) cJSON_AddItemToArray(values, cJSON_CreateString(list->List[i]->Meta.Name));
    return NATS_OK;
}

static natsStatus op_object_watch(void) {
    TRY(objStore_Watch(&object_watcher, objects, NULL));
    return start_thread(read_objects, object_watcher);
}

#define OP(name) {#name, op_##name}
static const struct { const char *name; natsStatus (*run)(void); } OPERATIONS[] = {
    OP(connect), OP(reconnect), OP(flush), OP(drain), OP(close), OP(send), OP(request), OP(subscribe), OP(stop),
    OP(drain_subscription), {"drain_consumer", op_drain_subscription}, OP(publish), OP(publish_many), OP(publish_complete),
    OP(stream_info), OP(get_message), OP(list_streams), OP(list_consumers), OP(create_consumer), OP(delete_consumer),
    OP(purge_stream), OP(open_consumer), OP(fetch), OP(ack), OP(consume), OP(push), OP(ordered_push), OP(open_bucket),
    OP(kv_put), OP(kv_get), OP(kv_create), OP(kv_update), OP(kv_delete), OP(kv_purge), OP(kv_keys), OP(kv_history),
    OP(kv_watch), OP(open_objects), OP(object_put), OP(object_get), OP(object_delete), OP(object_list), OP(object_watch),
};

static natsStatus run_instruction(void) {
    for (int i = 0; i < COUNT(OPERATIONS); i++)
        if (strcmp(OPERATIONS[i].name, text("op")) == 0) return OPERATIONS[i].run();
    return UNSUPPORTED;
}

static void report_failure(natsStatus status) {
    natsStatus last_status;
    const char *last = nats_GetLastError(&last_status);
    cJSON_AddStringToObject(result, "data", last && last_status == status ? last : natsStatus_GetText(status));
    if (status == NATS_NOT_FOUND || api_error == JSStreamNotFoundErr || api_error == JSConsumerNotFoundErr)
        cJSON_AddStringToObject(result, "kind", "not_found");
    print_event("failed", result);
}

int main(void) {
    char name[64], *line = NULL;
    size_t size = 0;
    setvbuf(stdout, NULL, _IOLBF, 0);
    cJSON *hello = add_data(cJSON_CreateObject(), name, snprintf(name, sizeof(name), "nats.c %s", nats_GetVersion()));
    cJSON_AddItemToObject(hello, "supports", cJSON_CreateStringArray(SUPPORTS, COUNT(SUPPORTS)));
    cJSON_AddItemToObject(hello, "reports", cJSON_CreateStringArray(REPORTS, COUNT(REPORTS)));
    print_event("hello", hello);
    while (getline(&line, &size, stdin) > 0) {
        instruction = cJSON_Parse(line);
        result = cJSON_CreateObject();
        api_error = 0;
        natsStatus status = run_instruction();
        if (status == NATS_OK || status == UNSUPPORTED) print_event(status == NATS_OK ? "done" : "unsupported", result);
        else report_failure(status);
    }
    _Exit(0);  // The library's exit handlers could run while its threads still call back.
}
