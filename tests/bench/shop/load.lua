-- Arguments: a request body with the placeholders $customer and $item, the number of customers, the number of items.
-- Requests are formatted in advance, because wrk shares the processors with the nodes.
local REQUESTS = 20000
local requests, position = {}, 0

function init(arguments)
  for index = 1, REQUESTS do
    local values = { customer = math.random(arguments[2]), item = math.random(arguments[3]) }
    requests[index] = wrk.format("POST", nil, nil, (arguments[1]:gsub("%$(%a+)", values)))
  end
end

function request()
  position = position % REQUESTS + 1
  return requests[position]
end

function done(summary)
  local errors = summary.errors
  print(summary.requests, summary.duration, errors.status, errors.connect + errors.read + errors.write + errors.timeout)
end
