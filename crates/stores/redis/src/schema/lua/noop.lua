-- Does nothing. The caller only tests whether it may run a script on these keys.
return 1
