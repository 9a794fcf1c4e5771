// The C SDK of Coracle. Include it in one file, before any other header.
//
//     CORACLE(apply, query, total, data)
//
// defines a state machine from two functions and the variables that hold its state. Each function returns reply(...) or
// refuse(...). Its input is int64_t, double, char *, json *, (const void *, size_t), or nothing. Each variable is
// int64_t, double, bool, json, or a char * from malloc. Snapshots store the variables as JSON. For a custom format, use
//
//     CORACLE_BY_HAND(apply, query, snapshot, restore)
//
// where `snapshot` writes the state to a FILE * and `restore` reads it back. Both return ACCEPTED or refuse(...).
//
// A machine with named methods, timers and events lists its methods instead of `apply` and `query`:
//
//     const coracle_method methods[] = {CORACLE_COMMAND(remind), CORACLE_TIMER(ring), CORACLE_QUERY(count)};
//     CORACLE_METHODS(methods, total, data)
//
// or CORACLE_METHODS_BY_HAND(methods, snapshot, restore). A method takes either nothing or a json * object of
// arguments, which it must validate. Its reply must be JSON; a bare ACCEPTED replies null.
//
// A refusal undoes the command, in both kinds of machine.
//
// printf writes to the node's log. time and rand return the same values on all replicas.
#ifndef CORACLE_H
#define CORACLE_H

#pragma clang system_header

#ifdef _STDIO_H
#error "include coracle.h before other headers, because it must define _GNU_SOURCE first"
#endif
#define _GNU_SOURCE
#undef NDEBUG
#include <assert.h>
#include <ctype.h>
#include <errno.h>
#include <limits.h>
#include <locale.h>
#include <math.h>
#include <search.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

// The plugin's display name and version. The name is truncated at the first dot.
#ifndef CORACLE_NAME
#define CORACLE_NAME __FILE_NAME__
#endif
#ifndef CORACLE_VERSION
#define CORACLE_VERSION "0.1.0"
#endif

typedef enum { ACCEPTED, REFUSED } answer;
#define reply(...) coracle_answer(ACCEPTED, __VA_ARGS__) // Formats like printf.
#define refuse(...) coracle_answer(REFUSED, __VA_ARGS__) // Undoes the changes of the command.
answer reply_bytes(const void *bytes, size_t size);

// A JSON value. Lists and objects preserve insertion order. To iterate:
//     for (json *item = list.first; item; item = item->next)
typedef struct json {
    enum { JSON_NULL, JSON_BOOL, JSON_INTEGER, JSON_REAL, JSON_TEXT, JSON_LIST, JSON_OBJECT } kind;
    union {
        bool truth;
        int64_t integer;
        double real;
        char *text;
        struct {
            struct json *first, *last;
            void *index;
            int count;
        };
    };
    struct json *next, *previous;
    char key[];
} json;
answer reply_json(const json *value);
bool json_is(const json *value, int kind);               // Returns false if `value` is NULL.
json *json_get(const json *object, const char *key);     // Returns the member, or NULL.
json *json_put(json *object, const char *key, int kind); // Adds or resets a member, and returns it.
json *json_push(json *list, int kind);                   // Appends an empty item, and returns it.
json *json_set(json *value, int kind);                   // Frees the contents and sets the kind.
void json_remove(json *parent, json *item);

// Define this function to migrate a saved state before each member is assigned to the variable of the same name.
__attribute__((weak)) answer coracle_migrate(json *saved);

// Returns the log index of the current command. The index never decreases, but commands in one batch share it.
uint64_t coracle_index(void);

// Returns a configuration value that was set when the fsm was created. The result is NULL if the key is not set, and
// must otherwise be freed.
char *coracle_config(const char *key);

// Returns the name of the caller's access token. A machine without named methods that uses this function receives its
// commands one at a time, which is slower. The result is NULL if there is no name, and must otherwise be freed.
char *coracle_caller(void);

#define CORACLE_PRINTS(text) __attribute__((format(printf, text, text + 1)))
void coracle_log(int level, const char *format, ...) CORACLE_PRINTS(2);
enum { CORACLE_TRACE, CORACLE_DEBUG, CORACLE_INFO, CORACLE_WARN, CORACLE_ERROR };

// These macros declare methods. Clients can call commands and queries. Timers can call commands and timer methods.
// Coracle itself schedules the timer methods on_start and on_members. The optional argument is `.doc = "..."`.
#define CORACLE_COMMAND(function, ...) CORACLE_METHOD(CORACLE_IS_COMMAND, #function, function, __VA_ARGS__)
#define CORACLE_QUERY(function, ...) CORACLE_METHOD(CORACLE_IS_QUERY, #function, function, __VA_ARGS__)
#define CORACLE_TIMER(function, ...) CORACLE_METHOD(CORACLE_IS_TIMER, #function, function, __VA_ARGS__)

// These functions emit an event, or set or cancel a timer. Only commands and timer methods may call them, and they take
// effect only if the method succeeds. Each call adds a timer, and coracle_cancel removes all timers with the given
// method and arguments. To reschedule a timer, cancel it first. All arguments are copied. Pass NULL for null data or
// for no arguments.
void coracle_emit(const char *topic, const json *data);
void coracle_after(double seconds, const char *method, const json *arguments);
void coracle_at_time(uint64_t nanoseconds, const char *method, const json *arguments); // since the Unix epoch
void coracle_cancel(const char *method, const json *arguments);

// These functions send a message that calls a method of the linked fsm or webhook, if the current command succeeds. The
// callback is a timer method. The `then` variant calls it for every answer, and the `bounced` variant only for answers
// that are not ok. The callback receives the members of `kept` and the object `answer`.
void coracle_send(const char *link, const char *method, const json *arguments);
void coracle_send_then(const char *link, const char *method, const json *arguments, const char *callback, const json *kept);
void coracle_send_bounced(const char *link, const char *method, const json *arguments, const char *callback, const json *kept);

// Returns the scheduled time of the running timer in nanoseconds since the Unix epoch, or 0 in a client's call.
uint64_t coracle_due(void);

// Return this value from a method to report "not yet". A waiting client retries after the next event on the topic. The
// arguments format the topic like printf.
#define coracle_wait(...) coracle_await(refuse(__VA_ARGS__))

// Implementation details follow.

#define CORACLE(apply, query, ...) \
    const struct coracle_variable coracle_variables[] = {CORACLE_EACH(__VA_ARGS__){0}}; \
    CORACLE_BY_HAND(apply, query, coracle_save, coracle_load)
#define CORACLE_BY_HAND(apply, query, snapshot, restore) \
    const struct coracle_machine coracle_machine = { \
        CORACLE_NAME, CORACLE_FUNCTION(apply), CORACLE_FUNCTION(query), \
        snapshot, restore, coracle_apply_plain, coracle_query_plain}; \
    char *coracle_caller(void) { return coracle_plain_caller(); }

// The host detects the kind of machine from the plugin's imports. Only these macros reference the functions that are
// specific to one kind, so the linker drops the imports of the other kind.
#define CORACLE_METHODS(list, ...) \
    const struct coracle_variable coracle_variables[] = {CORACLE_EACH(__VA_ARGS__){0}}; \
    CORACLE_METHODS_BY_HAND(list, coracle_save, coracle_load)
#define CORACLE_METHODS_BY_HAND(list, snapshot, restore) \
    const struct coracle_machine coracle_machine = { \
        CORACLE_NAME, {0}, {0}, snapshot, restore, coracle_apply_methods, coracle_query_methods, \
        coracle_declare_methods, list, sizeof list / sizeof *list}; \
    char *coracle_caller(void) { return coracle_method_caller(); }
#define CORACLE_METHOD(kind, name, function, ...) \
    {name, kind, {CORACLE_INPUT(function) + CORACLE_NEEDS( \
        CORACLE_INPUT(function) == CORACLE_ANY || CORACLE_INPUT(function) == CORACLE_NONE, \
        name ": the function must return `answer` and take json * or nothing"), (void (*)(void))function}, __VA_ARGS__}

// Expands to a descriptor for each variable. CORACLE_21 rescans its argument 21 times, which allows 20 variables.
#define CORACLE_EACH(...) __VA_OPT__(CORACLE_21(CORACLE_VARIABLE(__VA_ARGS__)))
#define CORACLE_21(...) CORACLE_5(CORACLE_5(CORACLE_5(CORACLE_5(__VA_ARGS__))))
#define CORACLE_5(...) CORACLE_1(CORACLE_1(CORACLE_1(CORACLE_1(__VA_ARGS__))))
#define CORACLE_1(...) __VA_ARGS__
#define CORACLE_VARIABLE(variable, ...) \
    {#variable, CORACLE_KIND(variable) + CORACLE_NEEDS(CORACLE_KIND(variable) != CORACLE_UNKNOWN, \
        #variable ": a state variable must be int64_t, double, bool, char * or json"), sizeof variable, &variable}, \
    __VA_OPT__(CORACLE_AGAIN CORACLE_NOTHING (__VA_ARGS__))
#define CORACLE_AGAIN() CORACLE_VARIABLE
#define CORACLE_NOTHING ()

enum { CORACLE_ANY = -3, CORACLE_NONE, CORACLE_BYTES, CORACLE_UNKNOWN = -9 };
// A static assertion that can appear in an expression, where it evaluates to 0.
#define CORACLE_NEEDS(known, text) (0 * (int)sizeof(struct { _Static_assert(known, text); int member; }))
#define CORACLE_KIND(variable) _Generic(&variable, \
    int64_t *: JSON_INTEGER, double *: JSON_REAL, bool *: JSON_BOOL, char **: JSON_TEXT, json *: CORACLE_ANY, \
    default: CORACLE_UNKNOWN)
#define CORACLE_INPUT(function) _Generic(&function, \
    answer (*)(int64_t): JSON_INTEGER, answer (*)(double): JSON_REAL, answer (*)(char *): JSON_TEXT, \
    answer (*)(json *): CORACLE_ANY, answer (*)(void): CORACLE_NONE, answer (*)(const void *, size_t): CORACLE_BYTES, default: CORACLE_UNKNOWN)
#define CORACLE_FUNCTION(function) \
    {CORACLE_INPUT(function) + CORACLE_NEEDS(CORACLE_INPUT(function) != CORACLE_UNKNOWN, \
        #function ": the function must return `answer` and take int64_t, double, char *, json *, or nothing"), \
     (void (*)(void))function}

struct coracle_function {
    int input;
    void (*call)(void);
};
enum { CORACLE_IS_COMMAND, CORACLE_IS_QUERY, CORACLE_IS_TIMER };
typedef struct {
    const char *name;
    int kind;
    struct coracle_function function;
    const char *doc;
} coracle_method;
extern const struct coracle_machine {
    const char *name;
    struct coracle_function apply, query;
    answer (*save)(FILE *), (*load)(FILE *);
    void (*apply_frame)(char *frame);
    answer (*answer_query)(char *request, size_t size);
    // Declares the methods to the host. NULL if the machine has no named methods.
    void (*declare)(void);
    const coracle_method *methods;
    size_t method_count;
} coracle_machine;
extern const struct coracle_variable {
    const char *name;
    int kind;
    size_t size;
    void *at;
} coracle_variables[];
answer coracle_answer(answer kind, const char *format, ...) CORACLE_PRINTS(2);
answer coracle_save(FILE *file), coracle_load(FILE *file);

// The undefined-behaviour checks below apply to the plugin's code, but not to the SDK.
#pragma clang attribute push(__attribute__((no_sanitize("undefined"))), apply_to = function)

// Bindings for wit/coracle-fsm.wit, in the canonical ABI of the component model.

typedef struct {
    char *at;
    size_t size;
} coracle_list;
typedef struct {
    bool is;
    coracle_list value;
} coracle_option;
#define CORACLE_IMPORT(interface, name) \
    __attribute__((import_module("coracle:fsm/" interface "@0.1.0"), import_name(name)))
#define CORACLE_EXPORT(name) __attribute__((export_name("coracle:fsm/machine@0.1.0#" name)))
CORACLE_IMPORT("environment", "index") uint64_t coracle_index(void);
CORACLE_IMPORT("environment", "random") void coracle_random(size_t size, coracle_list *bytes);
CORACLE_IMPORT("environment", "config") void coracle_get_config(const char *key, size_t size, coracle_option *value);
CORACLE_IMPORT("caller", "client") void coracle_get_client(coracle_option *name);
CORACLE_IMPORT("environment", "time") uint64_t coracle_get_time(void);
CORACLE_IMPORT("methods", "declare") void coracle_declare(const char *schema, size_t size);
CORACLE_IMPORT("methods", "due") uint64_t coracle_get_due(void);
CORACLE_IMPORT("methods", "client") void coracle_get_client_at(uint32_t position, coracle_option *name);
CORACLE_IMPORT("version5", "enable") void coracle_enable_version5(void);
CORACLE_IMPORT("log", "write") void coracle_write_log(int level, const char *text, size_t size);
CORACLE_IMPORT("state", "[method]sink.write") void coracle_write(int sink, const char *chunk, size_t size);
CORACLE_IMPORT("state", "[method]source.read") void coracle_read(int source, size_t max, coracle_list *chunk);

// Allocates memory for data from the host, plus a terminating NUL.
__attribute__((export_name("cabi_realloc")))
void *coracle_alloc(void *old, size_t old_size, size_t alignment, size_t size) {
    (void)old, (void)old_size, (void)alignment;
    char *at = malloc(size + 1);
    if (!at) __builtin_trap();
    at[size] = 0;
    return at;
}

char *coracle_config(const char *key) {
    coracle_option value;
    coracle_get_config(key, strlen(key), &value);
    return value.is ? value.value.at : NULL;
}

char *coracle_plain_caller(void) {
    coracle_option name;
    coracle_get_client(&name);
    return name.is ? name.value.at : NULL;
}

// The former name of coracle_caller.
#define coracle_client coracle_caller

void coracle_log(int level, const char *format, ...) {
    char text[1024];
    va_list arguments;
    va_start(arguments, format);
    int size = vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    coracle_write_log(level, text, size < (int)sizeof text ? size : (int)sizeof text - 1);
}

// Replaces the C library's generator, whose state would persist between commands without being saved in snapshots.
int rand(void) {
    coracle_list bytes;
    coracle_random(sizeof(int), &bytes);
    int number = *(int *)bytes.at & RAND_MAX;
    free(bytes.at);
    return number;
}

// Logs a bug and traps. The host then undoes the changes of the call.

_Noreturn void coracle_panic(const char *file, int line, const char *what) {
    coracle_log(CORACLE_ERROR, "%s:%d: %s", file, line, what);
    __builtin_trap();
}
#define abort() coracle_panic(__FILE__, __LINE__, "abort()")

_Noreturn void __assert_fail(const char *condition, const char *file, int line, const char *function) {
    coracle_log(CORACLE_ERROR, "%s:%d: %s: assert(%s) failed", file, line, function, condition);
    __builtin_trap();
}

// Handlers for zig cc -fsanitize=signed-integer-overflow,integer-divide-by-zero,shift,array-bounds,null
struct coracle_place {
    const char *file;
    int line;
};
#define CORACLE_CHECK(check, what, ...) \
    void __ubsan_handle_##check(const struct coracle_place *place, __VA_ARGS__) { \
        coracle_panic(place->file, place->line, what); \
    }
CORACLE_CHECK(add_overflow, "integer overflow in addition", int a, int b)
CORACLE_CHECK(sub_overflow, "integer overflow in subtraction", int a, int b)
CORACLE_CHECK(mul_overflow, "integer overflow in multiplication", int a, int b)
CORACLE_CHECK(negate_overflow, "integer overflow in negation", int a)
CORACLE_CHECK(divrem_overflow, "division by zero", int a, int b)
CORACLE_CHECK(shift_out_of_bounds, "shift count out of range", int a, int b)
CORACLE_CHECK(out_of_bounds, "the index is out of bounds", int index)
CORACLE_CHECK(type_mismatch_v1, "the pointer is NULL", int pointer)

static void *coracle_check_alloc(void *memory) {
    if (!memory) coracle_panic(__FILE_NAME__, __LINE__, "out of memory");
    return memory;
}

// JSON values. An object stores its members in a linked list, and indexes their keys in a search tree.

typedef int (*coracle_order)(const void *, const void *);

bool json_is(const json *value, int kind) {
    return value && value->kind == kind;
}

json *json_get(const json *object, const char *key) {
    char **found = json_is(object, JSON_OBJECT) ? tfind(key, &object->index, (coracle_order)strcmp) : NULL;
    return found ? (json *)(*found - offsetof(json, key)) : NULL;
}

static json *coracle_append(json *parent, const char *key, int kind) {
    json *item = coracle_check_alloc(calloc(1, sizeof(json) + strlen(key) + 1));
    item->kind = kind;
    strcpy(item->key, key);
    item->previous = parent->last;
    *(parent->last ? &parent->last->next : &parent->first) = item;
    parent->last = item;
    parent->count++;
    return item;
}

json *json_push(json *list, int kind) {
    assert(json_is(list, JSON_LIST));
    return coracle_append(list, "", kind);
}

json *json_put(json *object, const char *key, int kind) {
    assert(json_is(object, JSON_OBJECT));
    const char **found = coracle_check_alloc(tsearch(key, &object->index, (coracle_order)strcmp));
    // For a new key, tsearch has stored the caller's pointer. Replace it with the copy that the item owns.
    if (*found == key) *found = coracle_append(object, key, JSON_NULL)->key;
    return json_set((json *)(*found - offsetof(json, key)), kind);
}

static void coracle_keep_key(void *key) {
    (void)key;
}

json *json_set(json *value, int kind) {
    if (value->kind == JSON_TEXT) free(value->text);
    if (value->kind == JSON_OBJECT) tdestroy(value->index, coracle_keep_key);
    if (value->kind == JSON_LIST || value->kind == JSON_OBJECT) {
        for (json *item = value->first, *next; item; item = next) {
            next = item->next;
            free(json_set(item, JSON_NULL));
        }
    }
    memset(value, 0, offsetof(json, next));
    value->kind = kind;
    return value;
}

void json_remove(json *parent, json *item) {
    if (parent->kind == JSON_OBJECT) tdelete(item->key, &parent->index, (coracle_order)strcmp);
    *(item->previous ? &item->previous->next : &parent->first) = item->next;
    *(item->next ? &item->next->previous : &parent->last) = item->previous;
    parent->count--;
    free(json_set(item, JSON_NULL));
}

static const char coracle_special[] = "\"\\/\b\f\n\r\t", coracle_escaped[] = "\"\\/bfnrt";

static void coracle_print_text(FILE *file, const char *text) {
    fputc('"', file);
    for (const char *plain = text;; text++) {
        if ((unsigned char)*text >= ' ' && *text != '"' && *text != '\\') continue;
        fwrite(plain, 1, text - plain, file);
        if (!*text) break;
        const char *found = strchr(coracle_special, *text);
        fprintf(file, found ? "\\%c" : "\\u%04x", found ? coracle_escaped[found - coracle_special] : *text);
        plain = text + 1;
    }
    fputc('"', file);
}

// Prints the fewest digits that round-trip. A whole number gets ".0", so that it is parsed as a real number again.
static void coracle_print_real(FILE *file, double real) {
    char digits[32];
    if (!isfinite(real)) return coracle_print_text(file, isnan(real) ? "NaN" : real > 0 ? "Infinity" : "-Infinity");
    for (int precision = 15; precision <= 17; precision++) {
        sprintf(digits, "%.*g", precision, real);
        if (strtod(digits, NULL) == real) break;
    }
    fprintf(file, strpbrk(digits, ".e") ? "%s" : "%s.0", digits);
}

static void coracle_print(FILE *file, const json *value) {
    if (value->kind == JSON_NULL) fputs("null", file);
    if (value->kind == JSON_BOOL) fputs(value->truth ? "true" : "false", file);
    if (value->kind == JSON_INTEGER) fprintf(file, "%lld", value->integer);
    if (value->kind == JSON_REAL) coracle_print_real(file, value->real);
    if (value->kind == JSON_TEXT) coracle_print_text(file, value->text);
    if (value->kind != JSON_LIST && value->kind != JSON_OBJECT) return;
    fputc(value->kind == JSON_LIST ? '[' : '{', file);
    for (const json *item = value->first; item; item = item->next) {
        if (item->previous) fputc(',', file);
        if (value->kind == JSON_OBJECT) coracle_print_text(file, item->key), fputc(':', file);
        coracle_print(file, item);
    }
    fputc(value->kind == JSON_LIST ? ']' : '}', file);
}

// The path of the value that `coracle_validate` last rejected, truncated to fit.
static char coracle_path[256];
// Describes the first part of `value` that would not survive a round trip through JSON, or returns NULL.
static const char *coracle_validate(const json *value) {
    coracle_path[0] = 0;
    if (value->kind == JSON_REAL && !isfinite(value->real)) return "a number that a `json` cannot represent exactly";
    if (value->kind == JSON_TEXT && !value->text) return "a NULL string";
    if (value->kind != JSON_LIST && value->kind != JSON_OBJECT) return NULL;
    int index = 0;
    for (const json *item = value->first; item; item = item->next, index++) {
        const char *problem = coracle_validate(item);
        if (!problem) continue;
        char *rest = coracle_check_alloc(strdup(coracle_path));
        if (value->kind == JSON_LIST) snprintf(coracle_path, sizeof coracle_path, "[%d]%s", index, rest);
        else snprintf(coracle_path, sizeof coracle_path, ".%s%s", item->key, rest);
        free(rest);
        return problem;
    }
    return NULL;
}

// The parser's position in the JSON input.
static const char *coracle_at;
// Whether the input contained an out-of-range number. It is parsed as infinity, so that `coracle_validate` finds it.
static bool coracle_too_large;

// Whether the input is the answer to a message. Parsing is then lenient, so that the receiver's data cannot prevent the
// callback from running.
static bool coracle_in_answer;

// Skips whitespace, then consumes `token` if it comes next. Returns whether the token was consumed.
static bool coracle_take(const char *token) {
    while (*coracle_at == ' ' || *coracle_at == '\n' || *coracle_at == '\r' || *coracle_at == '\t') coracle_at++;
    const char *at = coracle_at;
    while (*token) if (*at++ != *token++) return false;
    coracle_at = at;
    return true;
}

// Parses four hexadecimal digits. Returns zero if they are invalid.
static int coracle_parse_unit(void) {
    char digits[5] = {0};
    for (int i = 0; i < 4; i++) {
        if (!isxdigit(*coracle_at)) return 0;
        digits[i] = *coracle_at++;
    }
    return strtol(digits, NULL, 16);
}

// Decodes an escape sequence into `to`. Returns the number of bytes written, or less than one on error.
static int coracle_parse_escape(char *to) {
    const char *found = strchr(coracle_escaped, *coracle_at);
    if (*coracle_at && found) {
        coracle_at++;
        *to = coracle_special[found - coracle_escaped];
        return 1;
    }
    if (*coracle_at++ != 'u') return -1;
    int code = coracle_parse_unit();
    // Combine a UTF-16 surrogate pair.
    if (code >= 0xd800 && code < 0xdc00 && !strncmp(coracle_at, "\\u", 2)) {
        coracle_at += 2;
        int low = coracle_parse_unit();
        if (low < 0xdc00 || low >= 0xe000) return -1;
        code = 0x10000 + ((code - 0xd800) << 10) + (low - 0xdc00);
    }
    if (!code && coracle_in_answer) code = 0xfffd;
    return code ? wctomb(to, code) : -1;
}

// Parses a string after its opening quote, into memory from malloc. Returns NULL if the string is invalid or contains
// NUL, which a C string cannot represent.
static char *coracle_parse_text(void) {
    const char *end = coracle_at;
    while (*end && *end != '"') end += *end == '\\' && end[1] ? 2 : 1;
    char *text = coracle_check_alloc(malloc(end - coracle_at + 1)), *to = text;
    int size = 1;
    while (size > 0 && (unsigned char)*coracle_at >= ' ' && *coracle_at != '"') {
        *to = *coracle_at++;
        size = *to == '\\' ? coracle_parse_escape(to) : 1;
        if (size > 0) to += size;
    }
    *to = 0;
    if (size > 0 && *coracle_at++ == '"') return text;
    free(text);
    return NULL;
}

static bool coracle_parse_number(json *value) {
    const char *digits = coracle_at + (*coracle_at == '-'), *after = digits;
    while (isdigit(*after)) after++;
    if (after == digits || (*digits == '0' && after > digits + 1)) return false;
    if (*after == '.' && !isdigit(after[1])) return false;
    char *end;
    if (*after && strchr(".eE", *after)) {
        json_set(value, JSON_REAL)->real = strtod(coracle_at, &end);
        coracle_at = end;
        coracle_too_large |= !isfinite(value->real);
        return true;
    }
    errno = 0;
    json_set(value, JSON_INTEGER)->integer = strtoll(coracle_at, NULL, 10);
    if (errno && coracle_in_answer) json_set(value, JSON_REAL)->real = strtod(coracle_at, NULL);
    else if (errno) json_set(value, JSON_REAL)->real = INFINITY, coracle_too_large = true;
    coracle_at = after;
    return true;
}

static bool coracle_parse(json *value, int depth) {
    if (coracle_take("null")) return json_set(value, JSON_NULL);
    if (coracle_take("true")) return json_set(value, JSON_BOOL)->truth = true;
    if (coracle_take("false")) return json_set(value, JSON_BOOL);
    if (coracle_take("\"")) return json_set(value, JSON_TEXT)->text = coracle_parse_text();
    bool list = coracle_take("[");
    if (!list && !coracle_take("{")) return coracle_parse_number(value);
    json_set(value, list ? JSON_LIST : JSON_OBJECT);
    const char *end = list ? "]" : "}";
    if (coracle_take(end)) return true;
    if (!depth) return false;
    do {
        char *key = list ? NULL : coracle_take("\"") ? coracle_parse_text() : NULL;
        if (!list && (!key || !coracle_take(":"))) return false;
        json *item = list ? json_push(value, JSON_NULL) : json_put(value, key, JSON_NULL);
        free(key);
        if (!coracle_parse(item, depth - 1)) return false;
    } while (coracle_take(","));
    return coracle_take(end);
}

// Parses a complete JSON document with at most `depth` levels of nesting. A negative depth means no limit.
static bool coracle_parse_all(json *value, const char *text, int depth) {
    coracle_at = text;
    coracle_too_large = false;
    return coracle_parse(value, depth) && coracle_take("") && !*coracle_at;
}

// The reply buffer of the current call. `coracle_begin` and `coracle_end` delimit the current reply.
static char *coracle_answers;
static size_t coracle_answers_capacity, coracle_begin, coracle_end;

// Resizes the current reply to `size` bytes, and returns its start.
static char *coracle_reserve(size_t size) {
    coracle_end = coracle_begin + size;
    if (coracle_end > coracle_answers_capacity) {
        coracle_answers_capacity = 2 * coracle_end;
        coracle_answers = coracle_check_alloc(realloc(coracle_answers, coracle_answers_capacity));
    }
    return coracle_answers + coracle_begin;
}

answer reply_bytes(const void *bytes, size_t size) {
    memcpy(coracle_reserve(size), bytes, size);
    return ACCEPTED;
}

answer coracle_answer(answer kind, const char *format, ...) {
    va_list arguments;
    size_t capacity = 256, size = 0;
    do {
        capacity += size;
        va_start(arguments, format);
        size = vsnprintf(coracle_reserve(capacity), capacity, format, arguments);
        va_end(arguments);
    } while (size >= capacity);
    coracle_end = coracle_begin + size;
    return kind;
}

answer reply_json(const json *value) {
    if (value->kind == JSON_TEXT && !coracle_machine.methods) return reply_bytes(value->text, strlen(value->text));
    char *text;
    size_t size;
    FILE *file = coracle_check_alloc(open_memstream(&text, &size));
    coracle_print(file, value);
    fclose(file);
    reply_bytes(text, size);
    free(text);
    return ACCEPTED;
}

// Converts an integer to a double if `kind` is JSON_REAL. Returns false if the conversion loses precision.
static bool coracle_widen(json *value, int kind) {
    if (kind != JSON_REAL || value->kind != JSON_INTEGER) return true;
    int64_t integer = value->integer;
    double real = json_set(value, JSON_REAL)->real = integer;
    return real < 0x1p63 && (int64_t)real == integer;
}

#define CORACLE_CALL(...) ((answer (*)(__VA_ARGS__))function->call)

static answer coracle_call(const struct coracle_function *function, char *text, size_t size) {
    if (function->input == CORACLE_NONE) return CORACLE_CALL(void)();
    if (function->input == CORACLE_BYTES) return CORACLE_CALL(const void *, size_t)(text, size);
    if (strlen(text) < size || mbstowcs(NULL, text, 0) == (size_t)-1) return refuse("malformed: not UTF-8 text");

    json value = {0};
    bool is_json = coracle_parse_all(&value, text, 128);
    if (!is_json) json_set(&value, JSON_TEXT)->text = coracle_check_alloc(strdup(text));
    answer result;
    if (function->input != JSON_TEXT && is_json && (coracle_too_large || !coracle_widen(&value, function->input))) {
        result = refuse("malformed: a number that cannot be held exactly");
    } else if (function->input == CORACLE_ANY) {
        result = CORACLE_CALL(json *)(&value);
    } else if (function->input == JSON_TEXT) {
        result = CORACLE_CALL(char *)(value.kind == JSON_TEXT ? value.text : text);
    } else if (function->input != (int)value.kind) {
        result = refuse("malformed: not a %s", function->input == JSON_REAL ? "number" : "whole number");
    } else if (function->input == JSON_REAL) {
        result = CORACLE_CALL(double)(value.real);
    } else {
        result = CORACLE_CALL(int64_t)(value.integer);
    }
    json_set(&value, JSON_NULL);
    return result;
}

answer coracle_query_plain(char *request, size_t size) {
    return coracle_call(&coracle_machine.query, request, size);
}

// Applies one length-prefixed command, stores its status in `*status`, and returns the start of the next command.
static char *coracle_apply_one(char *command, int (*run)(char *, size_t), int *status) {
    uint32_t size;
    memcpy(&size, command, 4);
    command += 4;
    // Terminate the command with NUL by temporarily overwriting the first byte of the next command.
    char *next = command + size, first = *next;
    *next = 0;
    coracle_begin = coracle_end + 5;
    coracle_reserve(0);
    *status = run(command, size);
    *next = first;
    size = coracle_end - coracle_begin;
    coracle_answers[coracle_begin - 5] = *status;
    memcpy(coracle_answers + coracle_begin - 4, &size, 4);
    return next;
}

static int coracle_run_plain(char *command, size_t size) {
    return coracle_call(&coracle_machine.apply, command, size);
}

void coracle_apply_plain(char *frame) {
    uint32_t count;
    int status;
    memcpy(&count, frame, 4);
    for (char *command = frame + 4; count--;) command = coracle_apply_one(command, coracle_run_plain, &status);
}

// Named methods. docs/reference/contract.md specifies the formats.

enum { CORACLE_NOT_YET = 2, CORACLE_BAD_CALL, CORACLE_UNDO = 128 };
enum { CORACLE_EMIT, CORACLE_CANCEL = 2, CORACLE_SEND, CORACLE_ADD };
enum { CORACLE_NO_ANSWER, CORACLE_IF_BOUNCED, CORACLE_EVERY_ANSWER };
enum { CORACLE_MAX_TOPIC = 256, CORACLE_MAX_DEPTH = 128 };
static const char *const coracle_kinds[] = {"command", "query", "timer"};

// The state of the current call.
static struct {
    bool is_command, waits;
    uint32_t position, count;
    uint64_t due;
    // A memory stream that collects `count` encoded effects in `bytes`.
    FILE *effects;
    char *bytes;
    size_t size;
} coracle_running;

#define CORACLE_BUG(...) (coracle_log(CORACLE_ERROR, __VA_ARGS__), __builtin_trap())

static bool coracle_is_text(const char *text, size_t size) {
    return strlen(text) == size && mbstowcs(NULL, text, 0) != (size_t)-1;
}

static void coracle_check_topic(const char *topic, size_t size) {
    bool fits = size > 0 && size <= CORACLE_MAX_TOPIC && coracle_is_text(topic, size);
    for (size_t at = 0; fits && at < size; at++) fits = !iscntrl((unsigned char)topic[at]);
    if (!fits) {
        CORACLE_BUG("\"%.64s\" is not a valid topic: expected printable text of 1 to %d bytes", topic, CORACLE_MAX_TOPIC);
    }
}

// Returns the current reply as a NUL-terminated string.
static char *coracle_reply_text(void) {
    size_t size = coracle_end - coracle_begin;
    char *text = coracle_reserve(size + 1);
    text[size] = 0;
    coracle_end--;
    return text;
}

answer coracle_await(answer refusal) {
    coracle_check_topic(coracle_reply_text(), coracle_end - coracle_begin);
    coracle_running.waits = true;
    return refusal;
}

uint64_t coracle_due(void) {
    return coracle_running.due;
}

char *coracle_method_caller(void) {
    coracle_option name;
    coracle_get_client_at(coracle_running.position, &name);
    return name.is ? name.value.at : NULL;
}

static const coracle_method *coracle_find(const char *name) {
    for (size_t at = 0; at < coracle_machine.method_count; at++) {
        if (!strcmp(coracle_machine.methods[at].name, name)) return &coracle_machine.methods[at];
    }
    return NULL;
}

static FILE *coracle_begin_effect(int kind) {
    if (!coracle_running.is_command) {
        CORACLE_BUG("only commands and timer methods of CORACLE_METHODS can use events, timers and messages");
    }
    coracle_running.count++;
    fputc(kind, coracle_running.effects);
    return coracle_running.effects;
}

// Writes a placeholder for a length prefix, and returns its offset.
static long coracle_begin_sized(FILE *file) {
    long at = ftell(file);
    fwrite(&(uint32_t){0}, 4, 1, file);
    return at;
}

static void coracle_end_sized(FILE *file, long at) {
    uint32_t size = ftell(file) - at - 4;
    if (fflush(file)) coracle_check_alloc(NULL);
    memcpy(coracle_running.bytes + at, &size, 4);
}

void coracle_emit(const char *topic, const json *data) {
    uint32_t size = strlen(topic);
    coracle_check_topic(topic, size);
    FILE *file = coracle_begin_effect(CORACLE_EMIT);
    fwrite(&size, 4, 1, file);
    fputs(topic, file);
    long at = coracle_begin_sized(file);
    coracle_print(file, data ? data : &(json){JSON_NULL});
    coracle_end_sized(file, at);
}

static int coracle_by_key(const json **a, const json **b) {
    return strcmp((*a)->key, (*b)->key);
}

// Prints canonical JSON: keys are sorted, and whole numbers have no decimal point. These bytes identify a timer, so all
// SDKs must agree on them.
static void coracle_print_canonical(FILE *file, const json *value) {
    if (value->kind == JSON_REAL && value->real == floor(value->real)) {
        fprintf(file, "%.0f", value->real + 0.0); // Adding 0.0 turns -0 into 0.
        return;
    }
    if (value->kind != JSON_LIST && value->kind != JSON_OBJECT) return coracle_print(file, value);
    const json **items = coracle_check_alloc(calloc(value->count + 1, sizeof *items)), **end = items;
    for (const json *item = value->first; item; item = item->next) *end++ = item;
    if (value->kind == JSON_OBJECT) qsort(items, value->count, sizeof *items, (coracle_order)coracle_by_key);
    fputc(value->kind == JSON_LIST ? '[' : '{', file);
    for (const json **item = items; item < end; item++) {
        if (item > items) fputc(',', file);
        if (value->kind == JSON_OBJECT) coracle_print_text(file, (*item)->key), fputc(':', file);
        coracle_print_canonical(file, *item);
    }
    fputc(value->kind == JSON_LIST ? ']' : '}', file);
    free(items);
}

static void coracle_print_call(FILE *file, const char *name, const json *arguments) {
    const coracle_method *method = coracle_find(name);
    if (!method || method->kind == CORACLE_IS_QUERY) {
        CORACLE_BUG("a timer cannot call `%s`: list it as CORACLE_TIMER", name);
    }
    const json none = {JSON_OBJECT};
    if (!arguments) arguments = &none;
    if (arguments->kind != JSON_OBJECT) CORACLE_BUG("the arguments of the timer `%s` must be an object, or NULL", name);
    if (arguments->count && method->function.input == CORACLE_NONE) {
        CORACLE_BUG("`%s` takes no arguments: pass NULL", name);
    }
    const char *problem = coracle_validate(arguments);
    if (problem) CORACLE_BUG("the argument `%s` of the timer `%s` is %s", coracle_path + 1, name, problem);
    long at = coracle_begin_sized(file);
    fprintf(file, "%s ", name);
    coracle_print_canonical(file, arguments);
    coracle_end_sized(file, at);
}

void coracle_at_time(uint64_t nanoseconds, const char *method, const json *arguments) {
    // Such a time is in 1970, so the timer would fire at once.
    uint64_t now = coracle_get_time();
    if (nanoseconds >= now / 2000000000 && nanoseconds < now / 100) {
        CORACLE_BUG("coracle_at_time takes nanoseconds since 1970, but %llu is in a larger unit", (unsigned long long)nanoseconds);
    }
    FILE *file = coracle_begin_effect(CORACLE_ADD);
    fwrite(&nanoseconds, 8, 1, file);
    coracle_print_call(file, method, arguments);
}

void coracle_after(double seconds, const char *method, const json *arguments) {
    uint64_t now = coracle_get_time(), delay = seconds > 0 ? fmin(round(seconds * 1e9), 0x1p63) : 0;
    coracle_at_time(delay > UINT64_MAX - now ? UINT64_MAX : now + delay, method, arguments);
}

void coracle_cancel(const char *method, const json *arguments) {
    coracle_print_call(coracle_begin_effect(CORACLE_CANCEL), method, arguments);
}

static FILE *coracle_begin_message(const char *link, const char *method, const json *arguments, int when) {
    if (!*method || strchr(method, ' ')) CORACLE_BUG("\"%.64s\" is not a valid method name", method);
    const json none = {JSON_OBJECT};
    if (!arguments) arguments = &none;
    if (arguments->kind != JSON_OBJECT) {
        CORACLE_BUG("the arguments of the message `%s` must be an object, or NULL", method);
    }
    const char *problem = coracle_validate(arguments);
    if (problem) CORACLE_BUG("the argument `%s` of the message `%s` is %s", coracle_path + 1, method, problem);
    FILE *file = coracle_begin_effect(CORACLE_SEND);
    fwrite(&(uint32_t){strlen(link)}, 4, 1, file);
    fputs(link, file);
    long at = coracle_begin_sized(file);
    fprintf(file, "%s ", method);
    coracle_print_canonical(file, arguments);
    coracle_end_sized(file, at);
    fputc(when, file);
    if (fflush(file)) coracle_check_alloc(NULL);
    return file;
}

static void coracle_print_callback(FILE *file, const char *name, const json *kept) {
    const coracle_method *method = coracle_find(name);
    if (!method || method->kind != CORACLE_IS_TIMER || method->function.input == CORACLE_NONE) {
        CORACLE_BUG("`%s` cannot receive an answer: give it a parameter `json *`, and list it as CORACLE_TIMER", name);
    }
    if (json_is(kept, JSON_OBJECT) && json_get(kept, "answer")) {
        CORACLE_BUG("the host passes `answer` to `%s`: omit that argument", name);
    }
    coracle_print_call(file, name, kept);
}

void coracle_send(const char *link, const char *method, const json *arguments) {
    coracle_begin_message(link, method, arguments, CORACLE_NO_ANSWER);
}

void coracle_send_then(const char *link, const char *method, const json *arguments, const char *callback, const json *kept) {
    coracle_print_callback(coracle_begin_message(link, method, arguments, CORACLE_EVERY_ANSWER), callback, kept);
}

void coracle_send_bounced(const char *link, const char *method, const json *arguments, const char *callback, const json *kept) {
    coracle_print_callback(coracle_begin_message(link, method, arguments, CORACLE_IF_BOUNCED), callback, kept);
}

// Appends bytes to the current reply.
static void coracle_add(const void *bytes, size_t size) {
    size_t before = coracle_end - coracle_begin;
    memcpy(coracle_reserve(before + size) + before, bytes, size);
}

static void coracle_refuse_unknown(const char *name, int kind) {
    refuse("there is no %s \"%s\"; there are", coracle_kinds[kind], strlen(name) <= 64 ? name : "...");
    const char *before = " ";
    for (size_t at = 0; at < coracle_machine.method_count; at++) {
        const coracle_method *method = &coracle_machine.methods[at];
        if (method->kind != kind) continue;
        coracle_add(before, strlen(before));
        coracle_add(method->name, strlen(method->name));
        before = ", ";
    }
    if (*before == ' ') coracle_add(" none", 5);
}

// Parses the arguments of a call. Returns an error message, or NULL on success.
static const char *coracle_parse_arguments(json *arguments, const char *text, const coracle_method *method) {
    if (!text[strspn(text, " \t\r\n")]) return NULL;
    const char mark[] = "{ \"answer\":";
    coracle_in_answer = coracle_running.due && !strncmp(text, mark, sizeof mark - 1);
    bool is_json = coracle_parse_all(arguments, text, CORACLE_MAX_DEPTH);
    coracle_in_answer = false;
    if (!is_json || arguments->kind != JSON_OBJECT) return "the arguments are no JSON object";
    if (coracle_too_large) return "an argument is a number that cannot be held exactly";
    bool rejects_arguments = method->function.input == CORACLE_NONE && strcmp(method->name, "on_members");
    return rejects_arguments && arguments->count ? "it takes no arguments" : NULL;
}

// Traps unless the reply is valid JSON. Clients expect JSON, but reply(...) can format any text.
static void coracle_check_result(const coracle_method *method) {
    if (coracle_end == coracle_begin) reply_bytes("null", 4);
    const char *text = coracle_reply_text();
    json result = {0};
    if (!coracle_is_text(text, coracle_end - coracle_begin) || !coracle_parse_all(&result, text, -1)) {
        CORACLE_BUG("the result of `%s` is not valid JSON: %.64s; use reply_json to quote a string", method->name, text);
    }
    json_set(&result, JSON_NULL);
}

// Runs a call of a method of the given kind, and returns its status.
static int coracle_run_method(char *text, size_t size, int kind) {
    if (!coracle_is_text(text, size)) return refuse("the call is not UTF-8 text"), CORACLE_BAD_CALL;
    const char *name = strsep(&text, " ");
    const coracle_method *method = coracle_find(name);
    if (!method || (method->kind != kind && (method->kind != CORACLE_IS_TIMER || !coracle_running.due))) {
        return coracle_refuse_unknown(name, kind), CORACLE_BAD_CALL;
    }
    json arguments = {JSON_OBJECT};
    const char *problem = coracle_parse_arguments(&arguments, text ? text : "", method);
    const struct coracle_function *function = &method->function;
    coracle_running.waits = false;
    answer result = problem ? refuse("%s: %s", name, problem)
        : function->input == CORACLE_NONE ? CORACLE_CALL(void)() : CORACLE_CALL(json *)(&arguments);
    json_set(&arguments, JSON_NULL);
    if (problem) return CORACLE_BAD_CALL;
    if (result == ACCEPTED) return coracle_check_result(method), ACCEPTED;
    return (coracle_running.waits ? CORACLE_NOT_YET : REFUSED) | CORACLE_UNDO;
}

answer coracle_query_methods(char *request, size_t size) {
    int status = coracle_run_method(request, size, CORACLE_IS_QUERY) & ~CORACLE_UNDO;
    if (status == ACCEPTED) return ACCEPTED;
    // A query result has no status byte, so a prefix identifies the kind of error.
    const char *mark = status == CORACLE_NOT_YET ? "\2not yet: " : status == CORACLE_BAD_CALL ? "\3bad call: " : "";
    size_t before = coracle_end - coracle_begin, more = strlen(mark);
    char *text = coracle_reserve(before + more);
    memmove(text + more, text, before);
    memcpy(text, mark, more);
    return REFUSED;
}

static int coracle_run_command(char *command, size_t size) {
    return coracle_run_method(command, size, CORACLE_IS_COMMAND);
}

// Applies a batch of commands, and stops after the first command that the host must undo.
void coracle_apply_methods(char *frame) {
    uint32_t count;
    memcpy(&count, frame, 4);
    if (!coracle_running.effects) {
        coracle_running.effects = coracle_check_alloc(open_memstream(&coracle_running.bytes, &coracle_running.size));
    }
    coracle_running.is_command = true;
    // The host always delivers a timer in a batch of one.
    coracle_running.due = count == 1 ? coracle_get_due() : 0;
    int status = ACCEPTED;
    for (char *command = frame + 4; coracle_running.position < count && !(status & CORACLE_UNDO); coracle_running.position++) {
        command = coracle_apply_one(command, coracle_run_command, &status);
        if (status == ACCEPTED) coracle_add(&coracle_running.count, 4);
        if (!coracle_running.count) continue;
        if (status == ACCEPTED) coracle_add(coracle_running.bytes, ftell(coracle_running.effects));
        rewind(coracle_running.effects);
        coracle_running.count = 0;
    }
    memcpy(coracle_answers, &coracle_running.position, 4);
    coracle_running.is_command = false;
    coracle_running.position = coracle_running.due = 0;
}

void coracle_declare_methods(void) {
    char *schema;
    size_t size;
    FILE *file = coracle_check_alloc(open_memstream(&schema, &size));
    fputs("{\"methods\":[", file);
    for (size_t at = 0; at < coracle_machine.method_count; at++) {
        const coracle_method *method = &coracle_machine.methods[at];
        fprintf(file, "%s{\"name\":\"%s\",\"kind\":\"%s\"", at ? "," : "", method->name, coracle_kinds[method->kind]);
        if (method->doc) fputs(",\"doc\":", file), coracle_print_text(file, method->doc);
        fputc('}', file);
    }
    fputs("]}", file);
    fclose(file);
    coracle_declare(schema, size);
    free(schema);
}

// Writes the state as a JSON object with one member for each variable.

answer coracle_save(FILE *file) {
    const char *before = "{";
    for (const struct coracle_variable *variable = coracle_variables; variable->name; variable++) {
        json value = {variable->kind};
        if (variable->kind == CORACLE_ANY) value = *(json *)variable->at;
        else memcpy(&value.truth, variable->at, variable->size);
        // Only json variables need validation: the types double and char * make "NaN" and null unambiguous.
        const char *problem = variable->kind == CORACLE_ANY ? coracle_validate(&value) : NULL;
        if (problem) return refuse("`%s%s` is %s", variable->name, coracle_path, problem);
        if (value.kind == JSON_TEXT && !value.text) value.kind = JSON_NULL;
        fprintf(file, "%s\"%s\":", before, variable->name);
        coracle_print(file, &value);
        before = ",";
    }
    fputs(*before == '{' ? "{}" : "}", file);
    return ACCEPTED;
}

static bool coracle_assign(const struct coracle_variable *variable, json *value) {
    json *now = variable->at;
    if (!coracle_widen(value, variable->kind)) return false;
    if (variable->kind == JSON_REAL && value->kind == JSON_TEXT) {
        bool is_nan = !strcasecmp(value->text, "NaN"), is_negative = *value->text == '-';
        if (!is_nan && strcmp(value->text + is_negative, "Infinity")) return false;
        json_set(value, JSON_REAL)->real = is_nan ? NAN : is_negative ? -INFINITY : INFINITY;
    }
    if (variable->kind == CORACLE_ANY) {
        // A variable that was initialized with a kind, such as a list, accepts only that kind.
        if (now->kind != JSON_NULL && now->kind != value->kind) return false;
        *now = *value;
        return true;
    }
    memcpy(variable->at, &value->truth, variable->size);
    return variable->kind == (int)value->kind || (variable->kind == JSON_TEXT && value->kind == JSON_NULL);
}

// Reports the field that a rollback must drop to the host. A NULL name means that the state was refused for another
// reason.
static answer coracle_report_unknown(const char *name) {
    char *text;
    size_t size;
    FILE *file = coracle_check_alloc(open_memstream(&text, &size));
    if (name) coracle_print_text(file, name);
    fclose(file);
    return refuse("{\"unknown_field\":[%s]}", text);
}

answer coracle_load(FILE *file) {
    json state = {0};
    char *text = NULL;
    size_t capacity = 0;
    getdelim(&text, &capacity, 0, file);
    if (!text || !coracle_parse_all(&state, text, -1)) {
        bool is_marked = text && (strstr(text, "{\"~#state\":") == text || strstr(text, "\n{\"~#state\":"));
        return refuse(is_marked ? "the snapshot has type tags or shared objects, but the C SDK reads only plain JSON"
                                : "the snapshot is not JSON, or has a string with a NUL character or an unpaired surrogate");
    }
    free(text);
    if (state.kind != JSON_OBJECT) return refuse("the snapshot is not an object");
    const char *problem = coracle_too_large ? coracle_validate(&state) : NULL;
    if (problem) return refuse("in the snapshot, `%s` is %s", coracle_path + 1, problem);
    if (coracle_migrate && coracle_migrate(&state) == REFUSED) return REFUSED;
    for (json *value = state.first; value; value = value->next) {
        const struct coracle_variable *variable = coracle_variables;
        while (variable->name && strcmp(variable->name, value->key)) variable++;
        if (!variable->name || !coracle_assign(variable, value)) {
            if (coracle_config("coracle.unknown_field")) return coracle_report_unknown(variable->name ? NULL : value->key);
            return refuse("the snapshot's field `%s` matches no state variable in name and type", value->key);
        }
    }
    return ACCEPTED;
}

// The exports that the host calls.

__attribute__((import_module("wasi_snapshot_preview1"), import_name("coracle_line"))) void coracle_line(char *, size_t);
__attribute__((constructor)) static void coracle_start(void) {
    // Provide the buffer in which partial writes are assembled into complete log lines.
    static char line[1024];
    coracle_line(line, sizeof line);
    setvbuf(stdout, NULL, _IOLBF, BUFSIZ);
    setlocale(LC_CTYPE, "C.UTF-8");
}

CORACLE_EXPORT("describe") coracle_list *coracle_describe(void) {
    static coracle_list description[2];
    coracle_enable_version5();
    if (coracle_machine.declare) coracle_machine.declare();
    description[0] = (coracle_list){(char *)coracle_machine.name, strcspn(coracle_machine.name, ".")};
    description[1] = (coracle_list){CORACLE_VERSION, strlen(CORACLE_VERSION)};
    return description;
}

static coracle_option *coracle_finish(answer result) {
    static coracle_option finished;
    finished = (coracle_option){result == REFUSED, {coracle_answers, coracle_end}};
    return &finished;
}

CORACLE_EXPORT("init") coracle_option *coracle_init(void) {
    return coracle_finish(ACCEPTED);
}

CORACLE_EXPORT("apply") coracle_list *coracle_apply(char *frame, size_t size) {
    (void)size;
    coracle_begin = 0;
    reply_bytes(frame, 4);
    coracle_machine.apply_frame(frame);
    free(frame);
    return &coracle_finish(ACCEPTED)->value;
}

CORACLE_EXPORT("query") coracle_option *coracle_query(char *request, size_t size) {
    coracle_begin = coracle_end = 0;
    answer result = coracle_machine.answer_query(request, size);
    free(request);
    return coracle_finish(result);
}

static ssize_t coracle_read_file(void *source, char *to, size_t size) {
    coracle_list chunk;
    coracle_read((int)source, size, &chunk);
    memcpy(to, chunk.at, chunk.size);
    free(chunk.at);
    return chunk.size;
}

static ssize_t coracle_write_file(void *sink, const char *chunk, size_t size) {
    coracle_write((int)sink, chunk, size);
    return size;
}

static coracle_option *coracle_with_file(int handle, const char *mode, answer (*function)(FILE *)) {
    static char buffer[65536];
    FILE *file = fopencookie((void *)handle, mode, (cookie_io_functions_t){coracle_read_file, coracle_write_file});
    setvbuf(file, buffer, _IOFBF, sizeof buffer);
    coracle_begin = coracle_end = 0;
    answer result = function(file);
    fclose(file);
    return coracle_finish(result);
}

CORACLE_EXPORT("snapshot") coracle_option *coracle_snapshot(int sink) {
    return coracle_with_file(sink, "w", coracle_machine.save);
}

CORACLE_EXPORT("restore") coracle_option *coracle_restore(int source) {
    return coracle_with_file(source, "r", coracle_machine.load);
}

#pragma clang attribute pop
#endif
