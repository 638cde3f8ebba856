-- A script that needs keys which depend on stored data returns `undeclared`, and the client calls it again with them.
local undeclared, declared = {'undeclared'}, nil
local function is_declared(key)
  if not declared then
    declared = {}
    for _, one in ipairs(KEYS) do declared[one] = true end
  end
  return declared[key]
end
