<?php
// Settings of the test wiki: those of the installer, then those of the session store.
$scenario = getenv();
require "{$scenario['WIKI_DIRECTORY']}/LocalSettings.php";

$wgServer = 'http://' . ( $_SERVER['HTTP_HOST'] ?? '127.0.0.1' );
$wgCacheDirectory = "{$scenario['WIKI_DIRECTORY']}/cache";
$wgLocalisationCacheConf = [ 'store' => 'array' ] + $wgLocalisationCacheConf;
$wgMainCacheType = CACHE_DB;
// Jobs would send session requests after the response.
$wgJobRunRate = 0;

require "{$scenario['WIKI_DIRECTORY']}/SessionSettings.php";

// The client of the session store logs one line for each request.
$wgDebugLogGroups['objectcache'] = "{$scenario['WIKI_DIRECTORY']}/sessions.log";
foreach ( [ 'error', 'exception', 'fatal' ] as $group ) {
	$wgDebugLogGroups[$group] = "{$scenario['WIKI_DIRECTORY']}/errors.log";
}
$wgDBerrorLog = "{$scenario['WIKI_DIRECTORY']}/errors.log";
