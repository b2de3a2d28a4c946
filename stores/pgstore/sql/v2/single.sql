-- These functions handle the common cases of ask and release with fewer
-- statements, and delegate every other case to them. Like ask, they lock the row,
-- then read the record, then read the clock.
--
-- A response is one line, in which empty and omitted fields are zero:
--   word|token|ttl|previous|ticket|server|life|seen|shared|readers|rest|rank|label|forced|clean|reason

-- ask_v2 calls ask for an exclusive request or an extension.
create or replace function SCHEMA.ask_v2(
  p_kind text, p_name bytea, p_owner bytea, p_attempt bigint, p_ttl bigint, p_floor bigint, p_label bytea,
  p_wait text, p_ticket bigint, p_keep bigint, p_claim bigint,
  p_set bigint, p_max bigint, p_limit text, p_server text, p_life bigint, p_seen pg_lsn) returns text language plpgsql as $$
declare
  a record := SCHEMA.ask(p_kind, p_name, p_owner, p_attempt, false, p_ttl, p_floor, p_label, p_wait, p_ticket, p_keep, p_claim,
    null, p_set, p_max, p_limit::bigint, p_server, p_life, p_seen, false);
begin
  if a.word = 'granted' and a.previous is null then -- the row vanished; see askQuery in sql.go
    return 'again';
  end if;
  return format('%s|%s|%s|%s|%s|%s|%s|%s|%s|%s|%s|%s|%s|%s|%s|%s', a.word, a.token, a.ttl, a.previous, a.ticket,
    a.server, a.life, a.seen, a.is_shared, a.readers, a.rest, a.rank, encode(a.label, 'hex'), a.by_force, a.clean, a.reason);
end $$;

-- acquire_v2 requests a new exclusive vote.
create or replace function SCHEMA.acquire_v2(
  p_name bytea, p_owner bytea, p_attempt bigint, p_ttl bigint, p_floor bigint, p_label bytea,
  p_wait text, p_ticket bigint, p_keep bigint, p_claim bigint,
  p_set bigint, p_max bigint, p_limit text, p_server text, p_life bigint, p_seen pg_lsn) returns text language plpgsql as $$
declare
  ignored text := SCHEMA.begin_v2(p_limit);
  r SCHEMA.record; n SCHEMA.lock; head SCHEMA.entry; locked boolean; now bigint; given bigint; ends bigint;
begin
  -- Only a request that may be granted locks the row here, so that others do not delay it.
  select * into n from SCHEMA.lock where name = p_name and owners is null and (queue is null or queue[1].owner = p_owner)
    for no key update;
  locked := found;
  if not locked then
    select * into n from SCHEMA.lock where name = p_name;
  end if;
  if found then
    select * into r from SCHEMA.record;
  else -- A new counter starts from the step, which must not move until the row exists.
    select * into r from SCHEMA.record for share;
  end if;
  now := SCHEMA.clock();
  ends := now + p_ttl;
  given := greatest(greatest(coalesce(n.counter, r.step << 26), r.base) + 1, p_floor);

  if (r.ends = 0 and given >> 26 <= r.step and SCHEMA.current_v2(r, now, p_set, p_max, p_server, p_life, p_seen)
      and (n.name is null or SCHEMA.plain_v2(n, p_owner, now, r.longest))) is not true then
    null;
  elsif locked and n.owners is null and n.queue is null then -- The lock is free.
    if p_wait <> 'queue' and now < n.keep then
      update SCHEMA.lock set counter = given, writer = true, shared = false, keep = SCHEMA.keep_v2(keep, now + r.longest, ends),
        first_end = least(ends, case when tomb_owners is not null then first_end end),
        last_end = greatest(ends, case when tomb_owners is not null then last_end end),
        owners = array[p_owner], attempts = array[p_attempt], tokens = array[given],
        since = array[now], until = array[ends], labels = array[p_label]
      where name = p_name;
      return concat_ws('|', 'granted', given, p_ttl, n.last, coalesce(nullif(p_ticket, 0), now),
        r.server, r.life, pg_current_wal_flush_lsn());
    end if;
  elsif n.name is null then -- The key is new.
    insert into SCHEMA.lock (name, known, counter, writer, keep, first_end, last_end, owners, attempts, tokens, since, until, labels)
      select p_name, true, given, true, ends + 600000000, ends, ends,
        array[p_owner], array[p_attempt], array[given], array[now], array[ends], array[p_label]
      where p_wait <> 'queue' on conflict do nothing;
    if found then
      return concat_ws('|', 'granted', given, p_ttl, 0, coalesce(nullif(p_ticket, 0), now),
        r.server, r.life, pg_current_wal_flush_lsn());
    end if;
  elsif p_wait = 'none' then -- The caller does not wait for another writer.
    if n.queue is null and not n.shared and n.owners[1] <> p_owner and SCHEMA.sole_v2(n, now, r.longest) then
      return concat_ws('|', 'held', n.counter, 0, 0, now, r.server, r.life, pg_current_wal_flush_lsn(),
        false, 0, n.until[1] - now, 0, encode(n.labels[1], 'hex'), false, true);
    end if;
  elsif locked then -- The first waiter takes its turn.
    head := n.queue[1];
    if p_wait = 'take' and not head.shared and head.attempt <= p_attempt and p_ticket in (0, head.ticket)
        and n.first_end > now and n.last_end <= now + greatest(r.longest, 60000000) then
      update SCHEMA.lock set counter = given, writer = true, shared = false, keep = SCHEMA.keep_v2(keep, now + r.longest, ends),
        first_end = least(first_end, ends), last_end = greatest(last_end, ends),
        owners = array[p_owner], attempts = array[p_attempt], tokens = array[given],
        since = array[now], until = array[ends], labels = array[p_label], queue = nullif(n.queue[2:], '{}')
      where name = p_name;
      return concat_ws('|', 'granted', given, p_ttl, n.last, head.ticket, r.server, r.life, pg_current_wal_flush_lsn());
    end if;
  elsif p_wait <> 'watch' then
    -- A new waiter joins the end of the queue, behind a writer that holds the lock or has its turn.
    -- Joining grants nothing, so the record and the clock may predate the row lock. The conditions
    -- must not use n: PostgreSQL evaluates them again if it had to wait for the row.
    declare
      ticket bigint := coalesce(nullif(p_ticket, 0), now);
      response text;
    begin
      update SCHEMA.lock l set queue = queue || (p_owner, p_attempt, false, ticket, now + p_keep, p_claim, 0)::SCHEMA.entry,
        keep = least(keep, now + r.longest + 600000000),
        first_end = least(first_end, now + p_keep), last_end = greatest(last_end, now + p_keep)
      where name = p_name and first_end > now and last_end <= now + greatest(r.longest, 60000000)
        and SCHEMA.plain_v2(l, p_owner, now, r.longest)
        and (not shared and owners[1] <> p_owner and SCHEMA.sole_v2(l, now, r.longest)
          or owners is null and not queue[1].shared and queue[1].turn > now and queue[1].turn <= now + queue[1].claim)
        and (queue is null or queue[cardinality(queue)].ticket < ticket and p_owner <> all (select (unnest(queue)).owner))
      returning concat_ws('|', 'held', counter, 0, 0, ticket, r.server, r.life, pg_current_wal_flush_lsn(),
        false, 0, coalesce(until[1], queue[1].turn) - now, cardinality(queue) - 1, encode(labels[1], 'hex')) into response;
      if found then
        -- Waiting for the disk would keep the row locked against the next holder.
        -- If a crash loses the entry, the waiter's next request restores it.
        ignored := set_config('synchronous_commit', 'off', true);
        return response;
      end if;
    end;
  end if;
  return SCHEMA.ask_v2('new', p_name, p_owner, p_attempt, p_ttl, p_floor, p_label, p_wait, p_ticket, p_keep, p_claim,
    p_set, p_max, p_limit, p_server, p_life, p_seen);
end $$;

-- extend_v2 extends a vote of either mode.
create or replace function SCHEMA.extend_v2(p_name bytea, p_owner bytea, p_attempt bigint, p_ttl bigint, p_floor bigint,
  p_set bigint, p_max bigint, p_limit text, p_server text, p_life bigint, p_seen pg_lsn) returns text language plpgsql as $$
declare
  ignored text := SCHEMA.begin_v2(p_limit);
  r SCHEMA.record; n SCHEMA.lock; now bigint; given bigint; ends bigint;
begin
  select * into n from SCHEMA.lock where name = p_name for no key update;
  select * into r from SCHEMA.record;
  now := SCHEMA.clock();
  if n.owners[1] = p_owner and n.attempts[1] = p_attempt and n.queue is null and greatest(n.counter, p_floor) >> 26 <= r.step
      and SCHEMA.sole_v2(n, now, r.longest) and SCHEMA.plain_v2(n, p_owner, now, r.longest)
      and SCHEMA.current_v2(r, now, p_set, p_max, p_server, p_life, p_seen) then
    given := greatest(n.tokens[1], p_floor);
    ends := greatest(n.until[1], now + p_ttl);
    update SCHEMA.lock set counter = greatest(counter, given),
      writer = case when shared then writer and given <= counter else writer or given >= counter end,
      keep = SCHEMA.keep_v2(keep, now + r.longest, ends), first_end = case when tomb_owners is null then ends else first_end end,
      last_end = greatest(last_end, ends), tokens = array[given], until = array[ends]
    where name = p_name;
    return concat_ws('|', 'granted', given, ends - now, n.last, now, r.server, r.life, pg_current_wal_flush_lsn(), n.shared, n.shared::int);
  end if;
  return SCHEMA.ask_v2('extend', p_name, p_owner, p_attempt, p_ttl, p_floor, '', 'none', 0, 0, 0,
    p_set, p_max, p_limit, p_server, p_life, p_seen);
end $$;

-- give_turn_v2 starts the turn of the first waiter. It is strict, so a release
-- without waiters does not call it.
create or replace function SCHEMA.give_turn_v2(p_queue SCHEMA.entry[]) returns SCHEMA.entry[] language plpgsql strict as $$
begin
  p_queue[1].turn := SCHEMA.clock() + p_queue[1].claim;
  return p_queue;
end $$;

-- release_v2 releases a vote or leaves the queue. It commits asynchronously: if
-- a crash undoes a release, the vote expires.
create or replace function SCHEMA.release_v2(p_name bytea, p_owner bytea, p_attempt bigint, p_entomb bigint, p_limit text)
returns text language plpgsql as $$
declare
  ignored text := set_config('lock_timeout', p_limit, true) || set_config('synchronous_commit', 'off', true);
  head bytea; behind bytea; claim bigint; token bigint; a record;
begin
  -- Either nobody waits, or the first waiter is a writer and gets its turn. A
  -- release grants nothing, so it may read the clock before it has the row lock.
  update SCHEMA.lock set owners = null, attempts = null, tokens = null, since = null, until = null, labels = null, last = 1,
    queue = SCHEMA.give_turn_v2(queue)
  where name = p_name and p_entomb = 0 and not watched and owners = array[p_owner] and attempts[1] <= p_attempt
    and first_end > SCHEMA.clock()
    and (queue is null or not queue[1].shared and queue[1].turn = 0 and p_owner <> all (select (unnest(queue)).owner)
      and (select ends = 0 from SCHEMA.record))
  returning counter, queue[1].owner, queue[1].claim, queue[2].owner into token, head, claim, behind;
  if found then
    if head is not null then
      ignored := SCHEMA.tell_waiter('turn', p_name, head, token);
      if behind is not null then
        ignored := SCHEMA.tell_waiter('next', p_name, behind, claim);
      end if;
    end if;
    return 'granted';
  end if;
  a := SCHEMA.release(p_name, p_owner, p_attempt, p_entomb, p_limit::bigint);
  ignored := set_config('synchronous_commit', 'off', true); -- release has turned it on
  return case when a.held then 'granted' else concat('not held', repeat('|', 14), a.clean) end;
end $$;
