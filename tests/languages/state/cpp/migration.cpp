// A shop whose fields have changed.

#include "coracle.hpp"

struct Shop {
    std::vector<std::string> stock;
    std::string price;

    struct Former {
        std::vector<std::string> items;
        std::uint64_t visits; // dropped
        std::uint32_t price;
    };

    void migrate(Former former) {
        stock = std::move(former.items); // renamed
        price = std::to_string(former.price / 100) + "." + std::to_string(100 + former.price % 100).substr(1); // retyped
    }

    void apply(const std::string& item) { stock.push_back(item); }

    std::string query() { return std::to_string(stock.size()) + " at " + price; }
};

CORACLE(Shop)
