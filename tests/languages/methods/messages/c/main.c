// A bank that transfers money to the fsm behind its link `savings`.

#include "coracle.h"

static json accounts = {JSON_OBJECT};

static const char *text(json *object, const char *name) {
    json *given = json_get(object, name);
    return json_is(given, JSON_TEXT) ? given->text : "";
}

static int64_t amount(json *arguments) {
    json *given = json_get(arguments, "amount");
    return json_is(given, JSON_INTEGER) && given->integer > 0 ? given->integer : 0;
}

static answer open(json *arguments) {
    if (!json_get(&accounts, text(arguments, "id"))) json_put(&accounts, text(arguments, "id"), JSON_INTEGER);
    return ACCEPTED;
}

static answer deposit(json *arguments) {
    json *account = json_get(&accounts, text(arguments, "id"));
    if (account && amount(arguments) > INT64_MAX / 1024 - account->integer) return refuse("too much money");
    return account ? reply("%lld", account->integer += amount(arguments)) : refuse("no such account");
}

static answer transfer(json *arguments) {
    json *source = json_get(&accounts, text(arguments, "source")), message = {JSON_OBJECT};
    if (!source) return refuse("no such account");
    if (source->integer < amount(arguments)) return refuse("not enough money");
    source->integer -= amount(arguments);
    json_put(&message, "id", JSON_TEXT)->text = strdup(text(arguments, "target"));
    json_put(&message, "amount", JSON_INTEGER)->integer = amount(arguments);
    coracle_send_bounced("savings", "deposit", &message, "refund", arguments);
    json_set(&message, JSON_NULL);
    return ACCEPTED;
}

static answer refund(json *arguments) {
    bool is_unknown = !strcmp(text(json_get(arguments, "answer"), "outcome"), "unknown");
    if (!is_unknown) json_get(&accounts, text(arguments, "source"))->integer += amount(arguments);
    return ACCEPTED;
}

static answer balance(json *arguments) {
    json *account = json_get(&accounts, text(arguments, "id"));
    return account ? reply_json(account) : refuse("no such account");
}

static answer total(void) {
    int64_t sum = 0;
    for (json *account = accounts.first; account; account = account->next) sum += account->integer;
    return reply("%lld", sum);
}

static const coracle_method methods[] = {
    CORACLE_COMMAND(open), CORACLE_COMMAND(deposit), CORACLE_COMMAND(transfer), CORACLE_TIMER(refund),
    CORACLE_QUERY(balance), CORACLE_QUERY(total),
};

CORACLE_METHODS(methods, accounts)
