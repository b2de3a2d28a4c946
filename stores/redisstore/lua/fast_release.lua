-- Releases exclusive votes that need no tombstone. The vote of readers names no owner, so it never matches.
local attempt = match(terms, '^( %d+ )0')
local pattern, unexpired = attempt and '^' .. attempt .. '%d+ (%d+) ', nil -- votes of one batch usually end together
local UPPER_CASE_END = 90
for j = from, to, 2 do
  local vote, counter, reply = got[k], got[k + 1], ''
  repeat
    local waited = counter and byte(counter, -1) <= UPPER_CASE_END
    if not pattern or not vote or waited or sub(vote, 3, 34) ~= args[j + 1] then break end
    local ends = match(vote, pattern, 35)
    if not ends or ends ~= unexpired and ends + 0 <= now then break end
    r, unexpired, reply = r + 1, ends, '1'
    released[r] = keys[k]
  until true
  k, n = k + 2, n + 1
  replies[n] = reply
end
