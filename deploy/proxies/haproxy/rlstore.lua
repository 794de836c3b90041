-- Checks each request with rlstore. "http-request lua.rlstore POLICIES" either responds or sets txn.rlstore_allowed.
-- HAProxy continues with the next rule if a script fails, so that rule must deny requests without the variable.

local key_header, cors_origin, caches_denials, max_pending
core.register_init(function() -- runs after rlstore.cfg has set these
  key_header = os.getenv("RLSTORE_LUA_KEY_HEADER")
  cors_origin = os.getenv("RLSTORE_LUA_CORS_ORIGIN")
  if cors_origin == "off" then cors_origin = nil end
  caches_denials = os.getenv("RLSTORE_LUA_CACHE_DENIALS") ~= "off"
  max_pending = tonumber(os.getenv("RLSTORE_LUA_MAX_PENDING"))
end)

local max_key_bytes = 8192
local exposed_headers = "RateLimit, RateLimit-Policy, Retry-After, " ..
  "X-RateLimit-Limit, X-RateLimit-Remaining, X-RateLimit-Reset"
local copied_headers = {["ratelimit"] = true, ["ratelimit-policy"] = true, ["retry-after"] = true}
local x_headers = {"x-ratelimit-limit", "x-ratelimit-remaining", "x-ratelimit-reset"} -- only if a policy enables them
for _, name in ipairs(x_headers) do copied_headers[name] = true end

local function variable_of(header) return "txn.rlstore_" .. header:gsub("-", "_") end

-- The cache of denials. Each thread has its own, with one entry for each visitor and second.
--
-- A visitor's score covers this second and the previous one: +1 for each denial by the cluster and -3 for each allowed
-- check. It reaches the threshold only if more than three of four checks are denied, whereas a visitor that sends twice
-- its limit has half of them denied. The denial is then repeated until the second ends, and the score starts over.

-- A thread sees only some of a visitor's checks, which may happen to be the denied ones. So if an empty limit refills in
-- less than 10 s, the threshold also covers two seconds of denials at twice its rate. Slower limits store their refill.
local function score_threshold(headers)
  local fastest = 0
  for name, tokens in (headers["ratelimit-policy"] or ""):gmatch('("[^"]+");q=(%d+);w=%d%f[%D]') do
    local is_empty = headers["ratelimit"]:find(name .. ";r=0;", 1, true)
    if is_empty then fastest = math.max(fastest, tonumber(tokens)) end
  end
  return headers["retry-after"] == "1" and 20 + 2 * fastest or 20
end

-- If the flood continues into the next second, it can fill only this much of the queue until it is cached again.
local max_pending_in_flood = 32
local second, entries, previous_entries = 0, {}, {}

-- Returns the visitor's entry for this second.
local function entry_of(visitor)
  local time = core.now()
  local now = time.sec + time.usec / 1e6
  if time.sec ~= second then
    previous_entries = time.sec == second + 1 and entries or {}
    entries = {}
    second = time.sec
  end
  if not entries[visitor] then
    local previous = previous_entries[visitor] or {score = 0}
    local still_floods = previous.denial and now - previous.seen_at < 0.5 -- Retry-After is at least a second
    entries[visitor] = {
      score = 0, previous_score = previous.score, pending = 0, previous_denial = still_floods and previous.denial,
    }
  end
  entries[visitor].seen_at = now
  return entries[visitor]
end

local function record(entry, status, headers)
  if status == 200 then
    entry.score = entry.score - 3
  elseif status == 429 then
    entry.score = entry.score + 1
    if entry.score + entry.previous_score >= score_threshold(headers) then
      entry.denial, entry.score, entry.previous_score = headers, 0, 0
    end
  end
end

local timeout_seconds = 10

local function connect(address)
  local socket = core.tcp()
  socket:settimeout(timeout_seconds)
  return socket:connect(address) and socket
end

-- Sends a HEAD request. Returns the status, or nil if there was no response, and the headers to copy.
local function exchange(socket, request)
  socket:send(request)
  local function read() return socket:receive("*l") or "" end
  local status, headers = tonumber(read():match("^HTTP/1.1 (%d+)") or ""), {}
  for line in read do
    local name, value = line:match("^([%w-]+): (.*)")
    if not name then break end
    if copied_headers[name:lower()] then headers[name:lower()] = value end
  end
  return status, headers
end

-- A check's two connections to rlstore.cfg count toward the global maxconn, so they would wait behind new visitors once
-- it is reached. Each thread therefore reserves a few connections at startup. They belong to tasks, because HAProxy
-- abandons an action if its visitor resets the connection.
local jobs = {} -- checks that wait for a reserved connection
local ping = "HEAD /ping HTTP/1.1\r\nHost: node.rlstore\r\n\r\n"

-- After a reload, an open connection would keep the old process running.
local function is_finished() return #jobs == 0 and core.get_info().Stopping ~= 0 end

-- Waits for up to a second. It polls, because HAProxy 2.6 can't wake a task.
local function await_job()
  for polls = 1, 25 do
    if #jobs > 0 then return end
    core.msleep(math.min(polls * polls, 50))
  end
end

-- Runs jobs until the connection fails. The ping keeps it open, and detects a closed one before it fails a check.
local function serve_jobs(socket)
  while not is_finished() and exchange(socket, ping) do
    local job = table.remove(jobs, 1)
    if job and core.now().sec < job.deadline then
      job.status, job.headers = exchange(socket, job.check)
      if not job.status then return end -- a late response must not answer another check
    end
    await_job()
  end
end

local has_reserve = false
for number = 1, 4 do
  core.register_task(function()
    local info = core.get_info()
    local share = number == 1 and 1 / 4 or 1 / 8 -- leaves a small maxconn to visitors
    if number * info.Nbthread > info.Maxconn * share then return end
    has_reserve = true
    while not is_finished() do
      local socket = connect("abns@rlstore-nodes")
      if socket then
        serve_jobs(socket)
        socket:close()
      end
      core.msleep(100)
    end
  end)
end

-- Reports whether a new connection might not be accepted. The margin covers connections that are about to be. After a
-- reload, checks go to the new process.
local function is_near_maxconn()
  local info = core.get_info()
  return info.Stopping == 0 and info.Maxconn - info.CurrConns < math.min(info.Maxconn / 2, 256)
end

-- Sends a check through rlstore.cfg, and returns the result of exchange.
local function send(check)
  if has_reserve and is_near_maxconn() then
    local job = {check = check, deadline = core.now().sec + timeout_seconds}
    table.insert(jobs, job)
    while not job.headers and core.now().sec < job.deadline do core.msleep(2 + #jobs // 10) end
    return job.status, job.headers or {}
  end
  local socket = connect("abns@rlstore")
  if not socket then return nil, {} end
  local status, headers = exchange(socket, check)
  socket:close() -- if the other side closed first, HAProxy would collect all of Lua's garbage for each request
  return status, headers
end

local function decide(txn, visitor, check)
  local entry = entry_of(visitor)
  if entry.denial then return 429, entry.denial end
  if entry.previous_denial and entry.pending >= max_pending_in_flood then return 429, entry.previous_denial end
  -- If one visitor fills the queue, there is still room for the others.
  local queue_size = entry.pending < 4 and max_pending * 1.25 or max_pending
  if txn.f:fe_conn("rlstore_checks") + #jobs >= queue_size then return nil, {} end

  entry.pending = entry.pending + 1
  local status, headers = send(check)
  entry.pending = entry.pending - 1
  if caches_denials then record(entry_of(visitor), status, headers) end
  return status, headers
end

local function respond(txn, status, text, headers)
  local reply = txn:reply({status = status, body = text})
  reply:add_header("Content-Type", "text/plain")
  reply:add_header("Cache-Control", "no-store")
  for name, value in pairs(headers or {}) do reply:add_header(name, value) end
  if cors_origin then
    reply:add_header("Access-Control-Allow-Origin", cors_origin)
    reply:add_header("Access-Control-Expose-Headers", exposed_headers)
  end
  txn:done(reply)
end

-- CGI-style servers and PHP read X_Api_Key and X.Api.Key as X-Api-Key.
local function canonical(name) return (name:lower():gsub("%W", "-")) end
local address_headers = {["x-forwarded-for"] = true, ["x-real-ip"] = true, ["forwarded"] = true}

-- Gives the application only the key and the address that were checked.
local function prepare_request(txn, key, address)
  for name in txn.sf:req_hdr_names():gmatch("[^,]+") do
    local spelling = canonical(name)
    if address_headers[spelling] or spelling == canonical(key_header) then txn.http:req_del_header(name) end
  end
  if key ~= "" then txn.http:req_add_header(key_header, key) end
  txn.http:req_add_header("X-Forwarded-For", address)
  txn.http:req_add_header("X-Real-IP", address)

  -- Other upgrades, such as h2c, would carry any number of requests for one token.
  local wants_websocket = txn.sf:req_fhdr("Upgrade"):lower() == "websocket"
  txn.http:req_del_header("Upgrade")
  if wants_websocket then txn.http:req_add_header("Upgrade", "websocket") end
end

-- Returns an IPv6 address's /64 network, which nodes treat as one address. IPv4 addresses stay, even as ::ffff:1.2.3.4.
local function network_of(address)
  local _, colons = address:gsub(":", "")
  local expanded = address:gsub("::", ":" .. string.rep("0:", 8 - colons))
  return not address:find("%.") and expanded:match("^%x*:%x+:%x+:%x+") or address
end

local function is_preflight(txn)
  return txn.sf:method() == "OPTIONS" and txn.sf:req_fhdr("Access-Control-Request-Method") ~= ""
end

core.register_action("rlstore", {"http-req"}, function(txn, policies)
  if cors_origin and is_preflight(txn) then
    return respond(txn, 204, nil, {
      ["Access-Control-Allow-Methods"] = "*", ["Access-Control-Allow-Headers"] = "*, Authorization",
    })
  end

  -- A node closes the connection on a control character, and each new one needs a TLS handshake.
  local key, address = txn.sf:req_fhdr(key_header, 1), txn.sf:src()
  if #key > max_key_bytes or key:find("[\0-\8\10-\31\127]") then
    return respond(txn, 400, "The API key is too long or contains a control character.\n")
  end

  local check = "HEAD /v1/check/" .. policies .. " HTTP/1.1\r\nHost: node.rlstore\r\n" ..
    "X-Forwarded-For: " .. address .. "\r\n" .. key_header .. ": " .. key .. "\r\n\r\n"
  local visitor = txn.c:sha1(policies .. " " .. network_of(address) .. " " .. key)
  local status, headers = decide(txn, visitor, check)
  if status == 429 then
    return respond(txn, 429, "Too many requests. Try again later.\n", headers)
  elseif status == 403 then
    return respond(txn, 403, "The request has no key for the rate limit, or the proxy may not use the policy.\n")
  elseif status ~= 200 then
    return respond(txn, 503, "The rate limit could not be checked.\n", headers)
  else
    prepare_request(txn, key, address)
    txn:set_var("txn.rlstore_limit", headers["ratelimit"] or "")
    txn:set_var("txn.rlstore_limit_policy", headers["ratelimit-policy"] or "")
    for _, name in ipairs(x_headers) do
      if headers[name] then txn:set_var(variable_of(name), headers[name]) end
    end
    txn:set_var("txn.rlstore_allowed", true)
  end
end, 1)

core.register_action("rlstore_headers", {"http-res"}, function(txn)
  local limit = txn:get_var("txn.rlstore_limit") or ""
  if limit ~= "" then
    txn.http:res_add_header("RateLimit", limit)
    txn.http:res_add_header("RateLimit-Policy", txn:get_var("txn.rlstore_limit_policy"))
  end
  for _, name in ipairs(x_headers) do
    local value = txn:get_var(variable_of(name))
    -- The application's own header wins, because a second number would break its clients.
    if value and txn.sf:res_fhdr(name) == "" then txn.http:res_add_header(name, value) end
  end
  if cors_origin then txn.http:res_add_header("Access-Control-Expose-Headers", exposed_headers) end
end)
