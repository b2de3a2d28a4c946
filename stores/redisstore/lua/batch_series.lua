-- Only the first call for each lock may run, because the others would not see its changes. They get a
-- vote that belongs to nobody, which every fast path skips. scripts.go continues this loop.
if not steady then return '' end
for _, index in ipairs(repeated) do got[index] = '' end
local replies, writes, released, at = {}, {}, {}, 1
while args[at] do
  local opcode, terms, from, to = sub(args[at], 1, 1), args[at + 1], at + 2, at + 2 * sub(args[at], 2)
  at = to + 2
