-- Releases an exclusive vote that needs no tombstone, and gives the turn to the first waiter if
-- that is a writer.
repeat
  local vote = got[2]
  if not last_token or not vote or sub(packed, -2) ~= ' 0' then break end
  local holder = 'w ' .. sub(packed, 1, -2)
  if find(vote, holder, 1, true) ~= 1 then break end
  local ends = match(vote, '^%d+ (%d+) ', #holder + 1)
  if not ends or tonumber(ends) <= now then break end

  local head, behind = unpack(call('ZRANGE', tag .. 'queue' .. name, 0, 1))
  if not head or needs_expiry() then break end
  local owner = sub(packed, 1, 32)
  local entries = call('HMGET', tag .. 'line' .. name, owner, head, behind or head)
  local own_entry, head_entry, behind_entry = entries[1], entries[2], entries[3]
  if own_entry or not head_entry or not behind_entry then break end
  local claim = match(head_entry, '^%d+ w (%d+) ')
  if not claim then break end

  -- notify sends a message to the waiter of an entry. It returns false if the waiter's process is
  -- no longer subscribed.
  local function notify(entry, text)
    local channel, wake = match(entry, '^%d+ %a %d+ (.*)$'), tag .. 'wake' .. name
    if channel == '-' then
      redis.pcall('PUBLISH', wake, text)
      return true
    end
    return redis.pcall('PUBLISH', channel, text .. ' ' .. wake) ~= 0
  end

  -- The message precedes the writes, because the full script must skip a waiter that is gone.
  local received = notify(head_entry, 'turn ' .. head .. ' ' .. last_token)
  if not received then break end
  local turns = tag .. 'turn' .. name
  call('DEL', KEYS[2], turns)
  call('ZADD', turns, fmt('%.0f', now + claim), head)
  call('PEXPIRE', turns, KEY_LIFE)
  if call('DEL', tag .. 'armed:' .. head .. name) == 1 then -- see unblock in queue.lua
    redis.pcall('RPUSH', tag .. 'bell:' .. head .. name, 1)
    call('PEXPIRE', tag .. 'bell:' .. head .. name, 1000)
  end
  if behind then notify(behind_entry, 'next ' .. behind .. ' ' .. claim) end
  return 1
until true
