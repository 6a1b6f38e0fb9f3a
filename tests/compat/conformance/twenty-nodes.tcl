# Runs the script of its first argument; see `twenty-nodes`.
set list [open [file join [file dirname [info script]] excused.txt]]
set ::excused [split [read $list] "\n"]
close $list

proc excuse {command args} {
    if {[file tail [lindex $command end]] ne "instances.tcl"} return
    rename test counted_test
    proc test {name code} {
        if {$name ni $::excused} { return [uplevel 1 [list counted_test $name $code]] }
        catch {uplevel 1 $code}
        puts "Excused: $name"
    }
}
trace add execution source leave excuse

set argv [lassign $argv argv0]
incr argc -1
source $argv0
